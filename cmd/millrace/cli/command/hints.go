package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// hints answers natural guesses, many of them from the tools of Kafka and NATS. A guess is a
// subcommand or flag that the command lacks.
var hints = []struct{ command, guesses, hint string }{
	{"millrace", "topic topics", "millrace stream --help    a topic with one partition"},
	{"millrace", "topic topics partition partitions", "millrace super --help     a topic with several partitions"},
	{"millrace", "group groups consumer-group consumer-groups", "millrace consumer groups"},
	{"millrace", "group groups consumer-group consumer-groups lag", "millrace consumer lag"},
	{"millrace", "produce producer pub", "millrace publish STREAM [FILE]"},
	{"millrace", "sub subscribe", "millrace consume STREAM --follow"},
	{"millrace", "offset offsets", "millrace tracking list STREAM"},
	{"millrace", "acl acls", "millrace permission list"},
	{"millrace", "broker brokers", "millrace cluster members"},
	{"millrace", "context", "millrace profile list"},
	{"millrace consume", "--group --durable", "--name CONSUMER    resumes at that name's stored offset and overwrites it, but joins no group"},
	{"millrace consume", "--from-beginning --all", "--offset first"},
	{"millrace consume", "--max-messages", "--count N"},
	{"millrace consume", "--topic", "millrace consume STREAM"},
	{"millrace consumer", "add create", "millrace consume STREAM --name CONSUMER    a consumer exists once it has stored an offset"},
	{"millrace consumer", "delete rm", "millrace tracking delete STREAM CONSUMER"},
	{"millrace consumer", "reset", "millrace tracking set STREAM CONSUMER OFFSET|first|last|next|@TIME"},
	{"millrace node", "list", "millrace cluster members"},
	{"millrace node", "remove", "millrace cluster remove NODE"},
	{"millrace publish", "--header", "--properties KEY=VALUE"},
	{"millrace publish", "--topic", "millrace publish STREAM [FILE]"},
	{"millrace stream", "add", "millrace stream create NAME"},
	{"millrace stream", "alter", "millrace stream grow NAME --partitions N"},
	{"millrace stream", "alter", "millrace stream retention NAME --set max-age=7d"},
	{"millrace stream", "rm", "millrace stream delete NAME"},
	{"millrace stream", "view", "millrace consume STREAM"},
	{"millrace stream create", "--replication-factor", "--replicas N"},
	{"millrace super", "export", "millrace stream export NAME FOLDER"},
	{"millrace super", "retention", "millrace stream retention NAME"},
	{"millrace super", "trim", "millrace stream trim NAME --before @TIME | --all"},
	{"millrace super create", "--replication-factor", "--replicas N"},
}

// Hints returns what to type in place of a subcommand or flag that cmd lacks.
func Hints(cmd *cobra.Command, guess string) (lines []string) {
	for _, h := range hints {
		if h.command == cmd.CommandPath() && slices.Contains(strings.Fields(h.guesses), guess) {
			lines = append(lines, h.hint)
		}
	}
	return lines
}
