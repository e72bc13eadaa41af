package cli

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestAcrossHandover(t *testing.T) {
	handover := terminal.Fail(terminal.Unreachable, "%w", remote.ErrHandingOver)
	leaderless, missing := terminal.Fail(terminal.Unreachable, "no leader"), terminal.Fail(terminal.NotFound, "no stream")
	for name, answers := range map[string][]error{
		"a handover and its election": {handover, leaderless, nil},
		"no handover":                 {leaderless},
		"another failure after it":    {handover, missing},
		"a handover without end":      {handover},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			err := acrossHandover(t.Context(), time.Second, func() error {
				calls++
				return answers[min(calls, len(answers))-1]
			})
			if want := answers[len(answers)-1]; !errors.Is(err, want) || (calls == len(answers)) == errors.Is(want, handover) {
				t.Errorf("%s: %v after %d calls", name, err, calls)
			}
		})
	}
}
