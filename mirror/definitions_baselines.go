package mirror

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// A feed leaves some users alone; see ownership. This file notices when the source changes one of them, so that no
// revocation is ignored in silence (R1 in integration/INVARIANTS.md).

// digests has a digest of each definition's value.
type digests map[catalog.Item]string

func digestsOf(file *definitions.File) digests {
	all := digests{}
	visitItems(file, func(i catalog.Item, value string) {
		var lines []string
		for line := range strings.SplitSeq(value, "\n") {
			sum := sha256.Sum256([]byte(line))
			lines = append(lines, base64.RawStdEncoding.EncodeToString(sum[:12]))
		}
		all[i] = strings.Join(lines, " ")
	})
	return all
}

// agrees reports whether an import of the source's value would leave the one here as it is. A source's permission
// without a groups pattern, such as RabbitMQ's, keeps the pattern here.
func agrees(here, source string) bool { return here == source || strings.HasPrefix(here, source+" ") }

func digestsHere(view *catalog.State) digests {
	return digestsOf(definitions.ExportWithoutStreams(view))
}

// planBaselines returns the baselines after a reading of the source. Those without a digest have ended.
func planBaselines(own ownership, source *definitions.File) (list []catalog.Baseline) {
	view := own.view
	there := digestsOf(source)
	here := digestsHere(view)
	items := slices.AppendSeq(itemsOf(source), view.CopiedItems())
	for b := range view.Baselines() {
		items = append(items, b.Item)
	}
	done := map[catalog.Item]bool{}
	for _, i := range items {
		old, known := view.Baseline(i)
		markSuffices := isRoute(i) && (view.Copied(i) || here[i] == "") // and routes may be many
		if done[i] || markSuffices && !known {
			continue
		}
		done[i] = true
		now := catalog.Baseline{Item: i, Source: there[i], Here: here[i]}
		if !known {
			old = firstBaseline(own, source, now)
		}
		now.Ignored = i.User() != "" && own.leavesAlone(i) && isIgnored(old, now)
		list = append(list, now)
	}
	return list
}

// firstBaseline returns what an item without a baseline is compared with. Differences that were there before the
// source's user was first seen are no change. The exception is the administrator who has run --replace, if that user is no
// administrator on the source. The source may have demoted it while no feed was running.
func firstBaseline(own ownership, source *definitions.File, now catalog.Baseline) catalog.Baseline {
	deleted := now.Source == "" // the feed has copied it, so the source had it
	otherTags := now.Item.Kind == catalog.UserItem && now.Source != now.Here
	demoted := own.feed.Replace && otherTags && !slices.ContainsFunc(source.Users, func(u definitions.User) bool {
		return u.Name == now.Item.Name && slices.Contains(u.TagList(), catalog.AdministratorTag)
	})
	if deleted || demoted {
		now.Source = now.Here
	} else if user, _ := own.view.Baseline(userItem(now.Item.User())); user.Source != "" {
		now.Source = ""
	}
	return now
}

// isIgnored reports whether this cluster lacks a change of the source.
func isIgnored(old, now catalog.Baseline) bool {
	// Nobody can tell whether two passwords are equal, so any new one here counts as the source's.
	newPassword := now.Item.Kind == catalog.PasswordItem && now.Here != old.Here && now.Source != ""
	if agrees(now.Here, now.Source) || newPassword {
		return false
	}
	return now.Source != old.Source || old.Ignored
}

// ignoredAmong picks the changes to report. A deleted user stands for its password and rights.
func ignoredAmong(baselines []catalog.Baseline) []catalog.Baseline {
	ignored := without(baselines, func(b catalog.Baseline) bool { return !b.Ignored })
	deleted := map[catalog.Item]bool{}
	for _, b := range ignored {
		deleted[b.Item] = b.Source == ""
	}
	return slices.DeleteFunc(ignored, func(b catalog.Baseline) bool {
		return b.Item.Kind != catalog.UserItem && deleted[userItem(b.Item.User())]
	})
}

func verbOf(b catalog.Baseline) string {
	if b.Source == "" {
		return "delete"
	}
	return "change"
}

// notCopied describes the ignored changes. They are in the catalog, so they outlast a leader and the source.
func notCopied(view *catalog.State) (list []Definition) {
	for _, b := range ignoredAmong(slices.Collect(view.Baselines())) {
		list = append(list, describeItem(b.Item, fmt.Sprintf("the source has %[1]sd it, but the feed leaves it alone; %[1]s it here too", verbOf(b))))
	}
	return list
}
