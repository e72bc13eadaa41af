package differential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A difference is a code or a field in which the answers to one step disagree.
type difference struct {
	step   Step
	before []Step // the earlier steps that Millrace has carried out
	// field is "code" if the codes differ. The values then include the texts of refusals.
	field              string
	rabbitmq, millrace string
}

const absent = "(absent)"

func (d difference) String() string {
	return fmt.Sprintf("%s: RabbitMQ has %s, and Millrace %s", d.field, d.rabbitmq, d.millrace)
}

// differences compares the answers to a step. An item that one broker lacks is one
// difference, and not one for each of its fields.
func differences(step Step, before []Step, rabbitmq, millrace answer) (all []difference) {
	add := func(field, theirs, ours string) {
		all = append(all, difference{step, before, field, cmp.Or(theirs, absent), cmp.Or(ours, absent)})
	}
	if rabbitmq.code != millrace.code || rabbitmq.code == failed {
		add("code", strings.TrimSpace(rabbitmq.code+" "+rabbitmq.reason), strings.TrimSpace(millrace.code+" "+millrace.reason))
		return all
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(rabbitmq.fields)), maps.Keys(millrace.fields))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		item, _, isPart := strings.Cut(name, part)
		if theirs, ours := rabbitmq.fields[name], millrace.fields[name]; theirs != ours && !(isPart && rabbitmq.fields[item] != millrace.fields[item]) {
			add(name, theirs, ours)
		}
	}
	return all
}

// A Result tells how much was compared.
type Result struct {
	// Steps counts the steps that were compared, and Refused those that Millrace refused.
	Steps, Refused int
	// Messages counts the deliveries that were compared.
	Messages int
	// Early counts the programs that an intended difference ended before their last step.
	Early int
	// Met counts the intended differences by their topics.
	Met map[string]int
}

// Compare runs the program of a seed on both brokers, step by step. It stops at the first difference
// that is not intended. The error then has the seed, and the program so far with its answers.
func Compare(ctx context.Context, seed uint64, rabbitmq, millrace Broker) (_ Result, err error) {
	vhost := fmt.Sprint("seed-", seed)
	theirs := &side{Broker: rabbitmq, vhost: vhost}
	ours := &side{Broker: millrace, vhost: vhost}
	if err := errors.Join(theirs.open(ctx), ours.open(ctx)); err != nil {
		return Result{}, fmt.Errorf("seed %d: %w", seed, err)
	}
	defer func() { err = errors.Join(err, theirs.close(ctx), ours.close(ctx)) }()
	return compare(seed, func(step Step) (answer, answer) {
		other := make(chan answer)
		go func() { other <- theirs.run(ctx, step) }()
		own := ours.run(ctx, step)
		return <-other, own
	})
}

func compare(seed uint64, run func(Step) (rabbitmq, millrace answer)) (Result, error) {
	steps := Generate(seed)
	result := Result{Met: map[string]int{}}
	var done []Step
	var listing strings.Builder
	for i, step := range steps {
		rabbitmq, millrace := run(step)
		result.count(millrace)
		fmt.Fprintf(&listing, "%3d %s => %.200s\n", i, step, millrace)
		var unintended []string
		parted := false
		for _, d := range differences(step, done, rabbitmq, millrace) {
			if row, m := rowFor(d); row == nil {
				unintended = append(unintended, d.String())
			} else {
				result.Met[row.topic]++
				parted = parted || m.parts
			}
		}
		if len(unintended) > 0 {
			return result, fmt.Errorf("seed %d differs in step %d, %s\n\t%s\nThe program, with Millrace's answers:\n%s", seed, i, step, strings.Join(unintended, "\n\t"), &listing)
		}
		if parted {
			result.Early = min(len(steps)-1-i, 1)
			break
		}
		if !millrace.refused() {
			done = append(done, step)
		}
	}
	return result, nil
}

func (r *Result) count(a answer) {
	r.Steps++
	if a.refused() {
		r.Refused++
	}
	r.Messages += len(strings.Fields(a.fields["messages"]))
}

// Sum adds up the results of several programs.
func Sum(results []Result) Result {
	total := Result{Met: map[string]int{}}
	for _, r := range results {
		total.Steps += r.Steps
		total.Refused += r.Refused
		total.Messages += r.Messages
		total.Early += r.Early
		for topic, times := range r.Met {
			total.Met[topic] += times
		}
	}
	return total
}
