package client

import (
	"math/rand/v2"
	"testing"
)

// Every relay counts its publishing ids from 1, so a shared output would drop results if two had one name.
// The alphabet is small and has the separators, so that parts often run into each other.
func TestRelay_randomRelaysNeverShareAPublisherName(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	alphabet := []string{"a", "-", ":", "#", "%3A"}
	word := func(length int) (text string) {
		for range length {
			text += alphabet[random.IntN(len(alphabet))]
		}
		return text
	}
	type owner struct{ group, prefix, partition string }
	owners := map[string]owner{}
	for range 5000 {
		o := owner{word(1 + random.IntN(3)), word(random.IntN(3)), word(1 + random.IntN(3))}
		r := relay{group: o.group, options: RelayOptions{Prefix: o.prefix}}
		name := r.publisherName(o.partition)
		if other, taken := owners[name]; taken && other != o {
			t.Fatalf("%+v and %+v both publish as %q", o, other, name)
		}
		owners[name] = o
	}
}

// A running relay finds its results and its record under these names.
func TestRelay_goldenPublisherNames(t *testing.T) {
	for want, options := range map[string]RelayOptions{
		"app::in-0":        {},
		"app:v2:in-0":      {Prefix: "v2", RecipePrefix: "app-"},
		"app:%25%3A#:in-0": {Prefix: "%:#"},
		"app-in-0":         {RecipePrefix: "app-"},
	} {
		r := relay{group: "app", options: options}
		if got := r.publisherName("in-0"); got != want {
			t.Errorf("%+v: got %q, want %q", options, got, want)
		}
	}
}
