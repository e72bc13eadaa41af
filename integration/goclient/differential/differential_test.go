package differential

import (
	"fmt"
	"strings"
	"testing"
)

func TestGenerate_dependsOnTheSeedAlone(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for seed := range uint64(50) {
		program := fmt.Sprint(Generate(seed))
		if program != fmt.Sprint(Generate(seed)) || seen[program] {
			t.Fatalf("seed %d gives two programs, or that of another seed", seed)
		}
		seen[program] = true
	}
}

func TestCompare_printsSeedAndProgram(t *testing.T) {
	t.Parallel()
	const seed, wrong = 7, 20
	at := -1
	result, err := compare(seed, func(Step) (answer, answer) {
		at++
		if at == wrong {
			return answer{code: ok}, answer{code: "404", reason: "no such thing"}
		}
		return answer{code: ok}, answer{code: ok}
	})
	if err == nil || result.Steps != wrong+1 {
		t.Fatalf("%d steps ran, and the error is %v", result.Steps, err)
	}
	wanted := []string{"seed 7 differs in step 20", "RabbitMQ has ok, and Millrace 404 no such thing"}
	for _, step := range Generate(seed)[:wrong+1] {
		wanted = append(wanted, step.String())
	}
	for _, text := range wanted {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%q is missing in:\n%v", text, err)
		}
	}
}

// A row must not excuse a fault that only looks like it.
func TestIntended_matchesNarrowly(t *testing.T) {
	t.Parallel()
	with := func(field, value string) answer { return answer{code: ok, fields: map[string]string{field: value}} }
	exchange := func(kind string) []Step {
		return []Step{{Action: "declare-exchange", Name: "x", With: object{"type": kind}}}
	}
	var (
		consume    = Step{owner, amqpPort, "consume", "s", nil}
		partitions = Step{owner, streamPort, "partitions", "x", nil}
		publish    = Step{tenant, httpPort, "publish", "x", nil}
		stored     = []Step{{Action: "store-offset", Name: "s"}}
		narrowed   = []Step{{Action: "set-permission"}}
		missing    = answer{code: "2", reason: "no stream"}
		refusal    = func(name string) answer {
			return answer{code: "403", reason: `access refused: user "app" has no write permission for ` + show(name)}
		}
	)
	for _, c := range []struct {
		name               string
		step               Step
		before             []Step
		rabbitmq, millrace answer
		intended           bool
	}{
		{"a hole at a stored offset", consume, stored, with("offsets", "[0 2]"), with("offsets", "[0 1]"), true},
		{"a hole without a stored offset", consume, nil, with("offsets", "[0 2]"), with("offsets", "[0 1]"), false},
		{"a hole in Millrace", consume, stored, with("offsets", "[0 2]"), with("offsets", "[0 3]"), false},
		{"a lost message", consume, stored, with("messages", "[m1 m2]"), with("messages", "[m2]"), false},
		{"partitions of a topic exchange", partitions, exchange("topic"), answer{code: ok}, missing, true},
		{"partitions of a direct exchange", partitions, exchange("direct"), answer{code: ok}, missing, false},
		{"no write on the stream", publish, narrowed, answer{code: "200"}, refusal("s"), true},
		{"no write on the exchange", publish, narrowed, answer{code: "200"}, refusal("x"), false},
		{"a refusal despite all permissions", publish, nil, answer{code: "200"}, refusal("s"), false},
		{"a wider right", publish, narrowed, answer{code: "401"}, answer{code: "200"}, false},
		{"the default exchange", Step{tenant, amqpPort, "find-exchange", "", nil}, nil, answer{code: "403", reason: "not permitted on the default exchange"}, answer{code: ok}, true},
		{"no answer from either", consume, nil, answer{code: failed}, answer{code: failed}, false},
	} {
		found := differences(c.step, c.before, c.rabbitmq, c.millrace)
		if len(found) != 1 {
			t.Errorf("%s: the differences are %v", c.name, found)
		} else if row, _ := rowFor(found[0]); (row != nil) != c.intended {
			t.Errorf("%s: the row is %+v", c.name, row)
		}
	}
}
