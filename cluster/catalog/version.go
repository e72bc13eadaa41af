package catalog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/replication/protocol"
)

// Versions of the metadata, named after the first release that knows them. A
// version stands for all commands, fields and meanings that came with it, and
// for the frames that nodes send each other.
const (
	Release01 = 2
	Release02 = 3

	// Version is the newest version that this program knows.
	Version = Release02
)

// releases tells which release first knew a version. The list only grows: every
// node must read the others' releases alike.
var releases = []struct {
	version int
	release string
}{
	{Release01, "0.1.0"},
	{Release02, "0.2.0"},
}

// KnownBy returns the newest version that a node of a release knows, as far as
// this program can tell. A release that can't be read counts as the oldest. One
// that is being made, such as 0.2.0-dev, counts as finished.
func KnownBy(release string) int {
	known := Release01
	number, ok := parseRelease(release)
	for _, r := range releases {
		if first, _ := parseRelease(r.release); ok && slices.Compare(number, first) >= 0 {
			known = r.version
		}
	}
	return known
}

// ReleaseOf returns the first release that knows a version.
func ReleaseOf(version int) string {
	release := releases[0].release
	for _, r := range releases {
		if r.version <= version {
			release = r.release
		}
	}
	return release
}

// Announce returns the release that a node of this program tells the others. It
// is the program's own name for it, unless the others would take that for an
// older one: then the name follows behind a plus sign.
func Announce(release string) string {
	switch {
	case KnownBy(release) == Version:
		return release
	case release == "":
		return ReleaseOf(Version)
	}
	return ReleaseOf(Version) + "+" + release
}

// parseRelease reads MAJOR.MINOR.PATCH, with or without a v before it and
// anything behind a minus or plus sign.
func parseRelease(release string) (number []int, ok bool) {
	release = strings.TrimPrefix(release, "v")
	if end := strings.IndexAny(release, "-+"); end >= 0 {
		release = release[:end]
	}
	for part := range strings.SplitSeq(release, ".") {
		n, err := strconv.ParseUint(part, 10, 31)
		if err != nil {
			return nil, false
		}
		number = append(number, int(n))
	}
	return number, len(number) == 3
}

// Agreed returns the version that the cluster uses: every member knows it. It
// never falls. A new command, field or meaning, and a new frame between nodes,
// is used only from the version on that it came with.
func (s *State) Agreed() int { return max(s.agreed, Release01) }

// common returns the newest version that all members know, whether they are up
// or not, and a member that knows no newer one.
func (s *State) common() (version int, oldest Node) {
	version = Version
	for n := range s.Nodes() {
		if known := KnownBy(n.Version); known < version || oldest.ID == "" {
			version, oldest = known, *n
		}
	}
	return version, oldest
}

// Raise returns the command by which the cluster begins to use the newest
// version that all members know; nil if it does already.
func (s *State) Raise() Body {
	if to, _ := s.common(); to > s.Agreed() {
		return &RaiseVersion{To: to}
	}
	return nil
}

// Permits returns an ErrOldMember if a member could stop at the command. It must
// not be proposed then.
func (s *State) Permits(c Command) error {
	need := c.version()
	if need <= s.Agreed() {
		return nil
	}
	common, oldest := s.common()
	if need <= common {
		if _, raise := c.Body.(*RaiseVersion); raise {
			return nil
		}
		return refuse(ErrOldMember, "the last one is being upgraded; try again")
	}
	return refuse(ErrOldMember, "this needs version %s on all nodes, and %s; upgrade that node, or remove it if it is gone for good",
		ReleaseOf(need), runs(oldest.ID, oldest.Version))
}

// Admits returns an ErrOldMember if a node that announces a release could not
// follow what the cluster uses.
func (s *State) Admits(node protocol.NodeID, release string) error {
	if KnownBy(release) >= s.Agreed() {
		return nil
	}
	return refuse(ErrOldMember, "this cluster uses version %s, and %s; upgrade this node",
		ReleaseOf(s.Agreed()), runs(node, release))
}

func runs(node protocol.NodeID, release string) string {
	if release == "" {
		return fmt.Sprintf("%q does not say which it runs", node)
	}
	return fmt.Sprintf("%q runs %s", node, release)
}

// RaiseVersion has the cluster use a version from here on. A node that does not
// know the version stops at this command, wherever it meets it.
type RaiseVersion struct {
	To int `json:"to"`
}

func (*RaiseVersion) kind() string { return "version.raise" }

func (c *RaiseVersion) needs() int { return c.To }

func (c *RaiseVersion) apply(e *edit) []Outcome {
	if common, _ := e.common(); c.To > common { // an older node came meanwhile
		return one(refuse(ErrOldMember, "not every node has version %s", ReleaseOf(c.To)))
	}
	e.agreed = max(e.agreed, c.To)
	e.unbindDeleted()
	return one(nil)
}
