package check

import (
	"cmp"
	"encoding/json"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// TestCheckers runs the cases of testdata/histories.txt, which explains its format.
func TestCheckers(t *testing.T) {
	text, err := os.ReadFile("testdata/histories.txt")
	if err != nil {
		t.Fatal(err)
	}
	proven := map[string]bool{}
	for _, block := range strings.Split(strings.TrimSpace(string(text)), "\n\n")[1:] {
		title, script, _ := strings.Cut(block, "\n")
		names, _, _ := strings.Cut(title, ":")
		wrong, nearMiss := All(parse(t, script, "+")), All(parse(t, script, "-"))
		for i, v := range wrong {
			if !slices.Contains(strings.Fields(names), v.Checker) {
				continue
			}
			proven[v.Checker] = true
			if v.Found == 0 {
				t.Errorf("%s: %s accepts the wrong history", title, v.Checker)
			} else if f := v.Findings[0]; strings.Contains(f.Text, "linearizable") && f.HTML == "" {
				t.Errorf("%s: the finding has no diagram", title)
			}
			for _, f := range nearMiss[i].Findings {
				t.Errorf("%s: %s rejects the near miss: %s", title, v.Checker, f.Text)
			}
		}
	}
	if len(proven) != len(checkers) {
		t.Errorf("only these checkers have cases: %v", proven)
	}
}

func TestEmptyHistoryFails(t *testing.T) {
	for _, v := range All(&history.History{Run: history.Run{Operator: true, Pipeline: true}}) {
		if len(v.Findings) == 0 {
			t.Errorf("%s passes without judging anything", v.Checker)
		}
	}
}

func TestUndecidedSearchFails(t *testing.T) {
	defer func(before time.Duration) { searchTimeout = before }(searchTimeout)
	searchTimeout = time.Millisecond
	var v resultBuilder
	streamNames(&v, parse(t, strings.Repeat("delete 1 result=unknown\n", 60)+"lookup 9", "+"))
	if v.Found != 1 || !strings.Contains(v.Findings[0].Text, "could not decide") {
		t.Errorf("findings: %+v", v.Findings)
	}
}

// parse leaves out the lines that start with skip. The history goes through a file, as in a run.
func parse(t *testing.T, script, skip string) *history.History {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatalf("%v in:\n%s", err, script)
		}
	}
	dir := t.TempDir()
	recorder, err := history.NewRecorder(dir)
	must(err)
	for line := range strings.Lines("stream 0\n" + script) {
		if strings.HasPrefix(line, skip) {
			continue
		}
		words := strings.Fields(strings.TrimLeft(line, "+-"))
		kind, fields := words[0], fieldsOf(words)
		first, last, _ := strings.Cut(words[1], "-")
		start, err := time.ParseDuration(first + "s")
		must(err)
		end, err := time.ParseDuration(cmp.Or(last, first) + "s")
		must(err)
		sampled := kind == "leader" || kind == "usage" || kind == "status"
		if !strings.Contains("stream fault leader status exit usage recovery replica command pause census step", kind) {
			kind = "op"
		}
		for at := start; at == start || sampled && at <= end; at += time.Second {
			fields["start"] = start
			fields["end"] = end
			fields["at"] = at
			text, err := json.Marshal(map[string]any{kind: fields})
			must(err)
			var event history.Event
			must(json.Unmarshal(text, &event))
			recorder.Record(event)
		}
	}
	must(recorder.Close())
	h, err := history.Read(dir)
	must(err)
	h.Streams = h.Streams[len(h.Streams)-1:]
	h.Run.Operator = true
	h.Run.Pipeline = true
	return h
}

func fieldsOf(words []string) map[string]any {
	fields := map[string]any{
		"kind": words[0], "name": "s", "stream": "s", "node": "n1", "result": history.OK, "epoch": 1, "replicas": []string{"n1", "n2", "n3"},
	}
	if kind := history.Kind(words[0]); kind == history.Create || kind == history.Delete || kind == history.Lookup {
		fields["stream"] = "temporary"
	}
	var messages []history.Span
	for _, word := range words[2:] {
		key, value, ok := strings.Cut(word, "=")
		duration, err := time.ParseDuration(value)
		switch {
		case !ok:
			first, last, _ := strings.Cut(word[1:], "-")
			from, _ := strconv.ParseUint(first, 10, 64)
			to, _ := strconv.ParseUint(cmp.Or(last, first), 10, 64)
			messages = append(messages, history.Span{Producer: uint32(strings.IndexByte("?ab", word[0])), First: from, Count: to + 1 - from})
		case json.Valid([]byte(value)):
			fields[key] = json.RawMessage(value)
		case err == nil:
			fields[key] = duration
		default:
			fields[key] = value
		}
	}
	fields["messages"] = messages
	return fields
}
