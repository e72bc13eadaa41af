package output

import (
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// StopConsumers is the advice of every command that may move stored offsets back.
const StopConsumers = "stop running consumers first, unless they use Millrace's Go client; they resume from memory, and may skip work whose results are lost"

// aheadShownMax bounds the consumers in a text. JSON has all.
const aheadShownMax = 20

// ConsumerAhead is a consumer whose stored offset may be newer than another stream's messages.
type ConsumerAhead struct {
	VHost     string `json:"vhost"`
	Stream    string `json:"stream"`
	Reference string `json:"reference"`
	// Rewind is a command line. It goes back to the first message, because a consumer that lagged was
	// working on messages of any age.
	Rewind string `json:"rewind"`
}

// Ahead describes a consumer that may be ahead.
func Ahead(vhost, stream, reference string) ConsumerAhead {
	flags, word := "--yes", reference
	if !utf8.ValidString(reference) || strings.ContainsFunc(reference, unicode.IsControl) {
		flags += " --base64"
		word = base64.StdEncoding.EncodeToString([]byte(reference))
	}
	line := fmt.Sprintf("millrace tracking set --vhost %s %s -- %s %s first", terminal.ShellWord(vhost), flags, terminal.ShellWord(stream), terminal.ShellWord(word))
	return ConsumerAhead{VHost: vhost, Stream: stream, Reference: reference, Rewind: line}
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
