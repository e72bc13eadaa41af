package output

import (
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// StopConsumers is the advice of every command that may move stored offsets back.
const StopConsumers = "stop running consumers first, unless they use Millrace's Go client; " +
	"other clients resume from the offset in their memory, so they would not reprocess messages whose output was lost"

// StopStateful must follow every advice that exempts the members of Kafka groups. These programs are members too, but
// remember records that are lost.
const StopStateful = "in any case, stop Kafka Connect, schema registries, Kafka Streams and Faust, and delete the local state of the last two; " +
	"read \"After a restore or a switch\" in docs/reference/kafka-applications.md before you start them"

// RewindStateful follows StopStateful where nobody knows which streams are ahead. These programs keep their progress as records,
// which no command can rewind: a registry's topic looks the same, and must keep its newest records. The advice orders no
// reset, because that discards state.
const RewindStateful = "compact topics may be newer than the other streams, " + neverWrittenAgain

const neverWrittenAgain = "so Connect's sources, and Streams applications that emit a result only once, may never write the lost records again"

// CompactAhead is RewindStateful for the partitions that are known to have later records.
func CompactAhead(streams []string) string {
	return "these compact topics have records that may be newer than the other streams, " + neverWrittenAgain + ": " + ListNames(streams)
}

// SkipsWork is the result of a recovery that has named compact topics that are ahead, or consumers that can't go back far enough.
func SkipsWork() error {
	return terminal.Fail(terminal.Degraded, "some programs may not write their lost results again; the output names their topics or consumers").
		Suggest("follow \"After a restore or a switch\" in docs/reference/kafka-applications.md before you start them")
}

// StreamIn names a stream for CompactAhead.
func StreamIn(vhost, stream string) string { return fmt.Sprintf("%q in %q", stream, vhost) }

// The surviving state knows nothing of consumers and streams that are newer than it, so a command can only warn of them.
const (
	// NewerConsumers is the advice of every command that may lose stored offsets.
	NewerConsumers = "a consumer that first ran after this copy of the data was made has no stored offset; " +
		"if it then starts at next, start it before the publishers, or set its offset with millrace tracking set"
	// NewerStreams is the advice of every command after which whole streams may be missing.
	NewerStreams = "a stream that is lost, or was created after this copy of the data was made, reuses its offsets when it is declared again; " +
		"restart its consumers, and reset the offsets that they keep elsewhere"
)

// ResendFirst is the advice of every command that may lose confirmed messages.
const ResendFirst = "a named publisher must resend lost messages before it sends new ones, or under another name; " +
	"after a higher publishing id, they are confirmed but dropped as duplicates"

// StartAtFirst covers the consumers whose rewind to offset 0 the broker can't enforce.
const StartAtFirst = "a consumer that is moved to the start gets no stored offset when it asks for one; " +
	"to miss nothing, it must subscribe at first, or send its consumer name when it subscribes at next"

// ConsumerIn names a consumer for ListNames.
func ConsumerIn(vhost, stream, consumerName string) string {
	return fmt.Sprintf("%q of %q in %q", consumerName, stream, vhost)
}

// ListNames joins the first names, and counts the rest.
func ListNames(names []string) string {
	if more := len(names) - aheadShownMax; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:aheadShownMax], ", "), more)
	}
	return strings.Join(names, ", ")
}

// aheadShownMax bounds the consumers in a text. JSON has all.
const aheadShownMax = 20

// ConsumerAhead is a consumer whose stored offset may be newer than another stream's messages.
type ConsumerAhead struct {
	VHost        string `json:"vhost"`
	Stream       string `json:"stream"`
	ConsumerName string `json:"reference"`
	// Rewind is a command line. It goes back to the first message, because a consumer that lagged was
	// working on messages of any age.
	Rewind string `json:"rewind"`
}

// Ahead describes a consumer that may be ahead.
func Ahead(vhost, stream, consumerName string, connectionFlags []any) ConsumerAhead {
	words := append([]any{"millrace", "tracking", "set", "--vhost", vhost, "--yes"}, connectionFlags...)
	word := consumerName
	if !utf8.ValidString(consumerName) || strings.ContainsFunc(consumerName, unicode.IsControl) {
		words = append(words, "--base64")
		word = base64.StdEncoding.EncodeToString([]byte(consumerName))
	}
	line := shell.Words(append(words, "--", stream, word, "first")...) // it ends with the word that users replace
	return ConsumerAhead{VHost: vhost, Stream: stream, ConsumerName: consumerName, Rewind: line}
}

// PrintAhead says how to rewind the consumers, if there are any.
func PrintAhead(w io.Writer, list []ConsumerAhead) error {
	if len(list) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(w, "%s may be ahead of another stream's messages. If one publishes its results to a stream, keep it stopped\n"+
		"until you have rewound it. In place of first, you can give the last offset whose results have survived.\n", Plural(len(list), "consumer"))
	for i := 0; i < min(len(list), aheadShownMax) && err == nil; i++ {
		_, err = terminal.Fprintf(w, "  %s\n", list[i].Rewind)
	}
	if len(list) > aheadShownMax && err == nil {
		_, err = fmt.Fprintf(w, "  and %d more; -o json lists all\n", len(list)-aheadShownMax)
	}
	return err
}
