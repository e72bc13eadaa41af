package kafka

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// filterValues also checks that BytesMax has announced them.
func filterValues(t testing.TB, batch []byte) ([][]byte, error) {
	t.Helper()
	b, err := ParseBatch(batch)
	if err != nil {
		t.Fatal(err)
	}
	values, err := b.FilterValues(b.Records)
	_, left := b.BytesMax(b.Records)
	for _, value := range values {
		left -= len(value)
	}
	if left < 0 {
		t.Fatalf("the values %q exceed their bound by %d bytes", values, -left)
	}
	return values, err
}

func TestFilterValues(t *testing.T) {
	tagged := func(texts ...string) sample { return sample{headers: pairs(texts...)} }
	for want, samples := range map[string][]sample{
		`[]`:           {{}, tagged(filterHeader, ""), tagged("other", filterHeader), {headers: []header{{name: []byte(filterHeader)}}}},
		`["" "eu" ""]`: {{}, tagged("a", "b", filterHeader, "eu"), tagged("a", "b")},
		`["us" "eu"]`:  {tagged(filterHeader, "eu", filterHeader, "us"), tagged(filterHeader, "eu")},
	} {
		if values, err := filterValues(t, encode(0, samples...)); fmt.Sprintf("%q", values) != want || err != nil {
			t.Errorf("got %q and %v, want %s", values, err, want)
		}
	}
}

func TestFilterValues_haveALimit(t *testing.T) {
	for size, want := range map[int]error{filterValueMax: nil, filterValueMax + 1: ErrTooLarge} {
		if _, err := filterValues(t, encode(0, sample{headers: pairs(filterHeader, strings.Repeat("x", size))})); !errors.Is(err, want) {
			t.Errorf("%d bytes give %v, want %v", size, err, want)
		}
	}
}
