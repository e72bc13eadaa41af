package topicconfig

import (
	"slices"
	"strings"
	"testing"
	"unicode"
)

func TestAll_isSortedAndTakesItsDefaults(t *testing.T) {
	if !slices.IsSortedFunc(All, func(a, b Config) int { return strings.Compare(a.Name, b.Name) }) {
		t.Fatal("Find needs the order of the names")
	}
	for _, c := range All {
		dependsOnTopic := c.Default == "" && c.Type == Int
		if err := Check(map[string]string{c.Name: " " + c.Default + " "}); (err != nil) != dependsOnTopic {
			t.Errorf("the default of %s: %v", c.Name, err)
		}
	}
}

func FuzzCheck(f *testing.F) {
	for _, c := range All {
		f.Add(c.Name, c.Default)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		err := Check(map[string]string{name: value})
		if _, known := Find(name); !known && err == nil {
			t.Errorf("%q is accepted", name)
		}
		if err != nil && strings.ContainsFunc(err.Error(), unicode.IsControl) {
			t.Errorf("%q has a control character", err)
		}
	})
}
