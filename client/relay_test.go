package client

import (
	"math/rand/v2"
	"testing"
)

// Two groups that relay one input use the same publishing ids, so the output would drop results if they shared a name.
// A small alphabet makes one group's name often begin with another's name and prefix.
func TestRelay_randomGroupsNeverShareAPublisherName(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	word := func(length int) (text string) {
		for range length {
			text += string("ab-."[random.IntN(4)])
		}
		return text
	}
	type owner struct{ group, prefix string }
	owners := map[string]owner{}
	for range 5000 {
		o := owner{word(1 + random.IntN(3)), word(random.IntN(4))}
		r := relay{group: o.group, options: RelayOptions{Prefix: o.prefix}}
		name := r.publisherName("in-0")
		if other, taken := owners[name]; taken && other != o {
			t.Fatalf("%+v and %+v both publish as %q", o, other, name)
		}
		owners[name] = o
	}
}
