package console

import (
	"fmt"
	"strings"
)

// sentences retell the log's lines about changes. A word in braces stands for the value of that key.
var sentences = map[string]string{
	"stream created":                   "created stream {stream}",
	"stream deleted":                   "deleted stream {stream}",
	"stream undeleted":                 "undeleted stream {stream}",
	"stream trimmed":                   "trimmed stream {stream}",
	"stream repaired":                  "repaired stream {stream}",
	"deleted stream purged":            "purged the deleted stream {stream}",
	"message published":                "published a message to {stream}",
	"retention changed":                "changed the limits of {stream}",
	"retention run":                    "ran the retention of {stream}",
	"leader moved":                     "moved the leader of {stream} to {to}",
	"leader unpinned":                  "unpinned the leader of {stream}",
	"replica added":                    "added a replica of {stream} on {node}",
	"replica removed":                  "removed the replica of {stream} from {node}",
	"balanced":                         "balanced the cluster",
	"stored offset set":                "set the offset of {reference} on {stream}",
	"stored offsets expired":           "deleted old offsets of {stream}",
	"reference deleted":                "deleted the reference {reference} of {stream}",
	"consumer group activated":         "unblocked the group {group}",
	"connection closed":                "closed the connection {connection}",
	"super stream created":             "created super stream {super_stream}",
	"super stream deleted":             "deleted super stream {super_stream}",
	"exchange created":                 "created exchange {exchange}",
	"exchange deleted":                 "deleted exchange {exchange}",
	"policy set":                       "set policy {policy}",
	"policy deleted":                   "deleted policy {policy}",
	"operator policy set":              "set operator policy {policy}",
	"operator policy deleted":          "deleted operator policy {policy}",
	"queue bound":                      "bound {destination} to exchange {exchange}",
	"queue unbound":                    "unbound {destination} from exchange {exchange}",
	"user created":                     "created user {user}",
	"user changed":                     "changed user {user}",
	"user deleted":                     "deleted user {user}",
	"permission set":                   "set the permission of {user} in {vhost}",
	"permission cleared":               "cleared the permission of {user} in {vhost}",
	"virtual host created":             "created virtual host {vhost}",
	"node removal started":             "began to remove node {node}",
	"drain":                            "drained node {node}",
	"drain false":                      "undrained node {node}",
	"leadership of the metadata moved": "moved the leadership of the metadata",
	"export started":                   "began to export {stream}",
	"restore started":                  "began to restore {stream}",
	"restore finished":                 "restored {stream}",
	"mirror promoted":                  "promoted the mirror {stream}",
	"switch started":                   "began to switch over feed {feed}",
	"switch decided":                   "began to promote the mirrors of feed {feed}",
	"switch given up":                  "began to undo the switch of feed {feed}",
	"switch undone":                    "undid the switch of feed {feed}",
	"saving to the bucket resumed":     "resumed saving to the bucket",
	"saving to the bucket turned off":  "made the cluster forget folder {folder} in the bucket",
	"feed created":                     "created feed {feed}",
	"feed deleted":                     "deleted feed {feed}",
}

// retell turns a line of the log into a sentence, and the values that the sentence leaves out.
// pairs holds keys and values in turn.
func retell(user, message string, pairs []any) (sentence, details string) {
	if message == "drain" && len(pairs) == 4 { // the node, and whether the drain is on
		message, pairs = strings.TrimSuffix(fmt.Sprint("drain ", pairs[3]), " true"), pairs[:2]
	}
	pattern, known := sentences[message]
	var replacements, rest []string
	for i := 0; i+1 < len(pairs); i += 2 {
		key, value := fmt.Sprint(pairs[i]), fmt.Sprint(pairs[i+1])
		switch {
		case strings.Contains(pattern, "{"+key+"}"):
			replacements = append(replacements, "{"+key+"}", quoted(value))
		case value != "" && (key != "vhost" || value != "/"):
			rest = append(rest, strings.NewReplacer("_", " ", "vhost", "virtual host").Replace(key)+": "+value)
		}
	}
	details = strings.Join(rest, " · ")
	if !known {
		return strings.ToUpper(message[:1]) + message[1:] + " by " + user, details
	}
	return user + " " + strings.NewReplacer(replacements...).Replace(pattern), details
}

func quoted(name string) string { return "“" + name + "”" }
