package command

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/wire/routing"
)

// AddStreamArguments declares the flags that configure a new stream. The returned function
// converts them to the protocol's arguments.
func AddStreamArguments(flags *pflag.FlagSet) func() (map[string]string, error) {
	flags.String("max-bytes", "", "retention by size, such as 20GB of messages; the oldest segments are deleted first")
	flags.String("max-age", "", "retention by age, such as 7d, 2w or 12h")
	segmentBytes := flags.String("segment-bytes", "", "bytes of messages in one segment file, such as 500MB")
	locator := flags.String("leader-locator", "", "where the leader is placed: client-local or balanced")
	replicas := flags.Int("replicas", 0, "replication factor; 0 = the cluster's default")
	filterBytes := flags.Int("filter-size", 0, "bytes of a chunk's filter, 16 to 255; 0 = the default")
	initialOffset := flags.Uint64("initial-offset", 0, "offset of the first message")
	compression := flags.String("compression-type", "", "how the batches of Kafka's producers are stored: producer (the default), uncompressed, or a codec's name")
	return func() (arguments map[string]string, err error) {
		if arguments, err = ParseRetentionFlags(flags); err != nil {
			return nil, err
		}
		if *segmentBytes != "" {
			arguments["stream-max-segment-size-bytes"], err = sizeArgument("segment-bytes", *segmentBytes)
		}
		if *locator != "" {
			arguments["queue-leader-locator"] = *locator
		}
		if *replicas != 0 {
			arguments["initial-cluster-size"] = strconv.Itoa(*replicas)
		}
		if *filterBytes != 0 {
			arguments["stream-filter-size-bytes"] = strconv.Itoa(*filterBytes)
		}
		if *initialOffset != 0 {
			arguments["stream-initial-offset"] = strconv.FormatUint(*initialOffset, 10)
		}
		if *compression != "" && err == nil {
			arguments[catalog.KeyCompression] = *compression
			err = CheckCompressionFlag(*compression)
		}
		return arguments, err
	}
}

// CheckCompressionFlag refuses a value of --compression-type that a node would keep without effect.
func CheckCompressionFlag(value string) error {
	if catalog.CheckCompression(value) != nil {
		return terminal.Usage("--compression-type %s is none of Kafka's values", value).Suggest("--compression-type producer", "--compression-type uncompressed")
	}
	return nil
}

// ParseRetentionFlags converts --max-bytes and --max-age to the protocol's arguments.
func ParseRetentionFlags(flags *pflag.FlagSet) (arguments map[string]string, err error) {
	arguments = map[string]string{}
	if text := flags.Lookup("max-bytes").Value.String(); text != "" {
		arguments["max-length-bytes"], err = sizeArgument("max-bytes", text)
	}
	if text := flags.Lookup("max-age").Value.String(); text != "" && err == nil {
		arguments["max-age"], err = ProtocolAge(text)
	}
	return arguments, err
}

func sizeArgument(flag, text string) (string, error) {
	n, ok := usertext.Size(text)
	if !ok {
		return "", terminal.Usage("--%s %s is not a size", flag, text).Suggest("--" + flag + " 500MB")
	}
	return strconv.FormatInt(n, 10), nil
}

// FewerReplicas returns the end of a sentence about a new stream that got fewer replicas than
// --replicas asked for. Otherwise it returns "".
func FewerReplicas(flags *pflag.FlagSet, got int) string {
	if asked, _ := flags.GetInt("replicas"); got > 0 && got < asked {
		return fmt.Sprintf(" with %s, not %d: no further node can take one now", output.Plural(got, "replica"), asked)
	}
	return ""
}

// AnyVHost changes the help of --vhost for a command that covers all virtual hosts by default.
func AnyVHost(cmd *cobra.Command) {
	flag := cmd.Flags().Lookup("vhost")
	flag.Usage = "only this virtual host"
	flag.DefValue = ""
}

// AddRouting declares --routing.
func AddRouting(flags *pflag.FlagSet, strategy *string) {
	flags.Func("routing", "the `strategy` that selects a partition: hash as in RabbitMQ's clients, java or librdkafka as in Kafka's, or key for the binding key (default: hash if the first partition is NAME-0)", func(text string) error {
		if !routing.Valid(text) {
			return errors.New("it must be hash, java, librdkafka or key")
		}
		*strategy = text
		return nil
	})
}

// NoRoute is the error for a routing key that leads to no partition.
func NoRoute(superStream, vhost, key string) error {
	return terminal.Fail(terminal.NotFound, "no partition of %q has the binding key %q", superStream, key).
		Suggest(shell.Millrace("super describe", superStream).In(vhost).Explained("see the binding keys"), "--routing hash    if its publishers hash their keys")
}
