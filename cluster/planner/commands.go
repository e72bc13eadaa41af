package planner

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// commandStreamsMax bounds one command, because raft holds several copies of an entry in memory.
const commandStreamsMax = 16_384

// Command is a catalog command with the stream of each of its outcomes, if it is about streams.
type Command struct {
	Body    catalog.Body
	Streams []chunk.Incarnation
}

// Commands returns the commands of a round, one pass of the Planner. The caller proposes them
// one after the other, and starts no Round meanwhile.
func Commands(steps *Steps) []Command {
	if steps.Balanced != 0 { // it comes alone
		return []Command{{Body: &catalog.EndBalance{Order: steps.Balanced}}}
	}
	return slices.Concat(
		split(steps.Grants, func(x catalog.Grant) chunk.Incarnation { return x.Stream },
			func(part []catalog.Grant) catalog.Body { return &catalog.GrantEpochs{Streams: part} }),
		split(steps.Elected, func(x catalog.Assign) chunk.Incarnation { return x.Stream },
			func(part []catalog.Assign) catalog.Body { return &catalog.AssignLeaders{Leaders: part} }),
		split(steps.Cleared, func(x catalog.Cleared) chunk.Incarnation { return x.Stream },
			func(part []catalog.Cleared) catalog.Body { return &catalog.ClearReplicas{Replicas: part} }),
		split(steps.Added, func(x catalog.Added) chunk.Incarnation { return x.Stream },
			func(part []catalog.Added) catalog.Body { return &catalog.AddReplicas{Replicas: part} }),
		split(steps.Retired, func(x catalog.Retired) chunk.Incarnation { return x.Stream },
			func(part []catalog.Retired) catalog.Body { return &catalog.RetireReplicas{Replicas: part} }),
		split(steps.Removed, func(x catalog.Removed) chunk.Incarnation { return x.Stream },
			func(part []catalog.Removed) catalog.Body { return &catalog.RemoveReplicas{Replicas: part} }),
	)
}

func split[T any](items []T, stream func(T) chunk.Incarnation, body func([]T) catalog.Body) (commands []Command) {
	for part := range slices.Chunk(items, commandStreamsMax) {
		c := Command{Body: body(part)}
		for _, x := range part {
			c.Streams = append(c.Streams, stream(x))
		}
		commands = append(commands, c)
	}
	return commands
}

// CommandAnswered records a command's result, and tells whether any part was refused. A refused
// stream has changed since the round saw it, so the next round looks at it again.
func (p *Planner) CommandAnswered(c Command, result catalog.Result) (refused bool) {
	for i, o := range result.Outcomes {
		if o.Refusal != nil {
			p.Touch(c.Streams[i])
			refused = true
		}
	}
	return refused
}
