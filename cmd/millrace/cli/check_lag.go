package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// lagLimits are the thresholds of check lag. Zero means no limit.
type lagLimits struct {
	warning, critical       uint64 // messages
	warningAge, criticalAge time.Duration
}

func checkLag(t *terminal.Terminal) *cobra.Command {
	var limits lagLimits
	var consumerName, stream, warningAge, criticalAge string
	return newCheck(t, "lag", "is any consumer too far behind?",
		`Checks every consumer that consumer lag lists, connected or not. It reports
the consumers whose lag reaches a threshold, in messages or in age. Unless something
is critical, the result is unknown if no consumer matches, if a stream has no
leader, or if an age has a threshold and can't be read.

Messages that expired unread give a warning until their consumer has moved past them.
They are critical if they and the lag together reach --critical. A stored offset beyond
the stream's end gives a warning, and so does any other problem of an application
that status lists, apart from advice.

A consumer of a super stream is checked in each partition. Where it has no offset,
remembered start or subscription, all messages count as unread.`,
		"millrace check lag --group billing --warning-age 1m --critical-age 10m", "one consumer name", 0,
		func(_ *checkFlags, cmd *cobra.Command) {
			cmd.Flags().Uint64Var(&limits.warning, "warning", 0, "lag in messages that gives a warning; 0 = never")
			cmd.Flags().Uint64Var(&limits.critical, "critical", 0, "lag in messages that is critical; 0 = never")
			cmd.Flags().StringVar(&warningAge, "warning-age", "", "age of the first unread message that gives a warning, such as 5m or 2h")
			cmd.Flags().StringVar(&criticalAge, "critical-age", "", "age of the first unread message that is critical")
			cmd.Flags().StringVar(&consumerName, "group", "", "only this consumer name")
			cmd.Flags().StringVar(&stream, "stream", "", "only this stream or super stream")
		},
		func(p *checkFlags, cmd *cobra.Command, _ []string, f *checkResult) error {
			for _, age := range []struct {
				text string
				into *time.Duration
			}{{warningAge, &limits.warningAge}, {criticalAge, &limits.criticalAge}} {
				d, ok := command.ParsePeriod(age.text)
				if age.text != "" && !ok {
					return terminal.Usage("%q is not an age, such as %s", age.text, command.PeriodExample)
				}
				*age.into = d
			}
			list, leaderless, err := p.readers(cmd.Context(), "", stream)
			if err != nil {
				return err
			}
			for _, name := range leaderless {
				f.because(checkUnknown, "%s has no leader to ask", name)
			}
			judgeLag(f, list, consumerName, limits)
			for _, problem := range p.applicationProblems(cmd.Context(), func(s admin.Subject) bool {
				inStream := stream == "" || slices.ContainsFunc(list, func(l readerLag) bool { return l.isConcerned(s) })
				named := consumerName == "" || s.Consumer == consumerName
				return named && (inStream || s.Stream == stream)
			}) {
				// Without a group, the client may be a person who has mistyped a topic once.
				onlyAsked := problem.Kind == "topic_invalid" && !slices.ContainsFunc(problem.Subjects, func(s admin.Subject) bool { return s.Consumer != "" })
				aboutConsumers := !slices.Contains([]string{"kafka_alter_refused", "kafka_topic_refused", "policy_misses_topic"}, problem.Kind)
				if problem.Level != admin.LevelAdvice && aboutConsumers && !onlyAsked && problem.Kind != "offset_ahead" { // judgeLag has named those
					f.because(checkWarning, "%s", problem.Text)
				}
			}
			return nil
		})
}

// isConcerned reports whether a problem is about the reader's stream. A problem of a whole group names no stream, and
// concerns each one that the group reads.
func (l readerLag) isConcerned(s admin.Subject) bool {
	if s.Stream == "" {
		return l.VHost == s.VHost && l.Name == s.Consumer
	}
	return l.VHost == s.VHost && l.Stream == s.Stream
}

func judgeLag(f *checkResult, list []readerLag, consumerName string, limits lagLimits) {
	most := uint64(0)
	oldest := time.Duration(0)
	ageless := 0
	var expired uint64
	consumers := map[[3]string]bool{} // a consumer of a super stream counts once
	for _, l := range list {
		if consumerName != "" && l.Name != consumerName {
			continue
		}
		consumers[[3]string{l.VHost, cmp.Or(l.SuperStream, l.Stream), l.Name}] = true
		age := time.Duration(0)
		ageText := "age unknown"
		if l.LagMS != nil {
			age = time.Duration(*l.LagMS) * time.Millisecond
			ageText = output.Period(age)
		} else {
			ageless++
		}
		most = max(most, *l.Lag)
		oldest = max(oldest, age)
		reaches := func(messages uint64, old time.Duration) bool {
			return messages > 0 && *l.Lag >= messages || old > 0 && age >= old
		}
		level := 0
		if reaches(limits.warning, limits.warningAge) {
			level = checkWarning
		}
		if reaches(limits.critical, limits.criticalAge) {
			level = checkCritical
		}
		if level > 0 {
			hint := ""
			if l.Subscribed {
				hint = "; it has stored no offset here, so if it never will, add ^" + regexp.QuoteMeta(l.Name) + "$ to stream.untracked_consumers"
			}
			f.because(level, "%s on %s is %s behind, %s%s", l.Name, l.Stream, output.Plural(*l.Lag, "message"), ageText, hint)
		}
		if l.Ahead && l.Value != lag.Exempt {
			f.because(checkWarning, "%s will skip new messages on %s, because its offset %d is beyond the end; move it with millrace tracking set", l.Name, l.Stream, l.Value)
		}
		expired += l.Expired
		judgeExpired(f, &l, limits)
		if l.LagMS == nil && level != checkCritical && (limits.warningAge > 0 || limits.criticalAge > 0) {
			f.because(checkUnknown, "the age of the first message that %s has not read on %s is unknown", l.Name, l.Stream)
		}
	}
	seen := len(consumers)
	if seen == 0 && consumerName != "" {
		f.because(checkUnknown, "found no stored offset of %s", consumerName)
	} else if seen == 0 {
		f.because(checkUnknown, "found no stored offset")
	}
	f.Summary = fmt.Sprintf("%s, at most %s and %s behind", output.Plural(seen, "consumer"), output.Plural(most, "message"), output.Period(oldest))
	if ageless > 0 {
		f.Summary += fmt.Sprintf(", apart from %s of unknown age", output.Plural(ageless, "lag"))
	}
	f.measurement("readers", float64(seen))
	f.measurement("lag_messages", float64(most))
	f.measurement("lag_seconds", oldest.Seconds())
	f.measurement("expired_messages", float64(expired))
}

func judgeExpired(f *checkResult, l *readerLag, limits lagLimits) {
	if l.Expired == 0 {
		return
	}
	level := checkWarning
	if limits.critical > 0 && l.Expired+*l.Lag >= limits.critical {
		level = checkCritical
	}
	f.because(level, "%s expired before %s read them on %s", output.Plural(l.Expired, "message"), l.Name, l.Stream)
}
