package backups

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestNoteRewinds_manyOvertaken(t *testing.T) {
	var notes strings.Builder
	r := &restore{session: &session{API: remote.API{Terminal: &terminal.Terminal{Err: &notes}}, notes: new(sync.Mutex)}}
	plan := &restoring.Plan{Offsets: restoring.Offsets{Overtaken: []string{"tally"}}}
	var jobs []*importJob
	for range 48 {
		jobs = append(jobs, &importJob{vhost: "/", name: "work", bucket: &bucketStream{Plan: plan}})
	}
	r.noteRewinds(jobs)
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
	r.chosen.as = "copy"
	plan := &restoring.Plan{Offsets: restoring.Offsets{Rewound: []restoring.Rewind{{ConsumerName: "tally", From: 9, To: 2, Messages: 7}}}}
	r.jobs = []*importJob{{vhost: "/", name: "copy", bucket: &bucketStream{Plan: plan}, report: &streamReport{Outcome: wouldImport}}}
	r.adviseConsumers()
	if text := notes.String(); !strings.Contains(text, `"tally" of "copy" in "/" goes back by 7 messages`) || strings.Contains(text, "stop running consumers") {
		t.Errorf("the notes are:\n%s", text)
	}
}
