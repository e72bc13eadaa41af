package backups

import (
	"cmp"
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestNoteOvertaken_many(t *testing.T) {
	var notes strings.Builder
	r := &restore{session: &session{API: remote.API{Terminal: &terminal.Terminal{Err: &notes}}, notes: new(sync.Mutex)}}
	saved := &restoring.Plan{Offsets: restoring.Offsets{Overtaken: []string{"tally"}}}
	for range 48 {
		r.jobs = append(r.jobs, &importJob{vhost: "/", name: "work", bucket: &bucketStream{Plan: saved}})
	}
	r.noteOvertaken()
	if text := notes.String(); strings.Count(text, `"tally"`) != notesMax || !strings.Contains(text, "38 more can't go back") {
		t.Errorf("the notes are:\n%s", text)
	}
	report, err := json.Marshal(r.report)
	if err != nil || strings.Count(string(report), `"reference":"tally"`) != 48 || !strings.Contains(string(report), `"consumers_overtaken"`) {
		t.Errorf("the report is %s, %v", report, err)
	}
}

func TestAdviseConsumers_namesTheRewindsOfACopy(t *testing.T) {
	var notes strings.Builder
	r := &restore{session: &session{API: remote.API{Terminal: &terminal.Terminal{Err: &notes}}, notes: new(sync.Mutex)}}
	r.chosen.As = "copy"
	saved := &restoring.Plan{Offsets: restoring.Offsets{Rewound: []restoring.Rewind{{ConsumerName: "tally", From: 9, To: 2, Messages: 7}}}}
	r.jobs = []*importJob{{vhost: "/", name: "copy", bucket: &bucketStream{Plan: saved}, report: &streamReport{Outcome: wouldImport}}}
	r.adviseConsumers()
	if text := notes.String(); !strings.Contains(text, `"tally" of "copy" in "/" goes back by 7 messages`) || strings.Contains(text, "stop running consumers") {
		t.Errorf("the notes are:\n%s", text)
	}
}

func TestRestore_exitsWith8IfAProgramMaySkipWork(t *testing.T) {
	overtaken := restoring.Plan{Offsets: restoring.Offsets{Overtaken: []string{"tally"}}}
	for name, row := range map[string]struct {
		plan    restoring.Plan
		compact bool
		newest  chunk.Timestamp
		outcome string
		as      string
		want    bool
	}{
		"a later record":                      {newest: 101},
		"a compact topic up to that time":     {compact: true, newest: 100},
		"a later record in a compact topic":   {compact: true, newest: 101, want: true},
		"that an interrupted run has brought": {compact: true, newest: 101, outcome: importedBefore, want: true},
		"under another name":                  {compact: true, newest: 101, as: "copy"},
		"a compact mirror":                    {plan: restoring.Plan{Mirror: true}, compact: true, newest: 1, want: true},
		"an empty compact mirror":             {plan: restoring.Plan{Mirror: true}, compact: true},
		"an overtaken consumer":               {plan: overtaken, want: true},
		"that of an interrupted run":          {plan: overtaken, outcome: importedBefore, want: true},
		"that of a copy":                      {plan: overtaken, as: "copy"},
	} {
		var out strings.Builder
		r := &restore{session: &session{API: remote.API{Terminal: &terminal.Terminal{Out: &out, Err: &out}}, notes: new(sync.Mutex), format: "json"}}
		r.chosen.As = row.as
		r.jobs = []*importJob{
			{bucket: &bucketStream{Plan: new(restoring.Plan)}, report: &streamReport{Outcome: wouldImport}},
			{
				name: "s", bucket: &bucketStream{Plan: &row.plan, allComplete: 100}, need: plan.Needs{Compact: row.compact}, newest: row.newest,
				report: &streamReport{Outcome: cmp.Or(row.outcome, wouldImport)},
			},
		}
		r.adviseConsumers()
		if err := r.report.print(r.session, 0); hasCode(err, terminal.Degraded) != row.want || err != nil && !row.want {
			t.Errorf("%s: the result is %v after:\n%s", name, err, &out)
		}
	}
}
