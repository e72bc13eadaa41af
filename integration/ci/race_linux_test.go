package ci

import (
	"regexp"
	"slices"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/millrace/millrace/integration/harness"
)

// goWithoutDetector calls the real go command without the flags that need a C compiler and a second build
// of the standard library. It finds that command by dropping the mocks from the front of PATH.
const goWithoutDetector = `for word; do
  shift
  case $word in -race | -gcflags=*) ;; *) set -- "$@" "$word" ;; esac
done
PATH=${PATH#*:}
exec go "$@"`

func TestRace_limitsOnlyVirtualTimeToOneCore(t *testing.T) {
	t.Parallel()
	c := newCheckout(t)
	packages, err := txtar.ParseFile("testdata/race.txtar")
	harness.Must(t, err)
	harness.Must(t, txtar.Write(packages, c.dir))
	c.mock(goWithoutDetector, "mocks/go")
	c.mock("echo plain/plain_test.go; echo virtual/virtual_test.go", "mocks/git") // the files that start goroutines

	const virtual = "virtual has GOMAXPROCS 1"
	const plain = "plain has GOMAXPROCS 3"
	for _, row := range []struct {
		line string
		code int
		want []string
	}{
		{"scripts/race.sh", 0, []string{virtual, plain}},
		{"FAILS=virtual scripts/race.sh", 1, []string{virtual, plain}},
		{"FAILS=plain scripts/race.sh", 1, []string{virtual, plain}},
		{"OF=plain scripts/race.sh", 0, []string{plain}},
		{"OF=, scripts/race.sh", 2, nil},
		{"OF=virtual scripts/race.sh -cpu 2", 0, []string{"virtual has GOMAXPROCS 2"}},
	} {
		out := c.run(row.line+" -v -count 1", row.code, "GOMAXPROCS=3", "OF=", "CORE=")
		if got := regexp.MustCompile(`\w+ has GOMAXPROCS \d+`).FindAllString(out, -1); !slices.Equal(got, row.want) {
			t.Errorf("%s: got %q, want %q:\n%s", row.line, got, row.want, out)
		}
	}
}
