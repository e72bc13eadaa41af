package output

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestTable_LongNameAffectsOnlyItsRow(t *testing.T) {
	long := strings.Repeat("x", 30)
	l := NewListing(Left("NAME"), Right("COUNT"), Left("LEADER"))
	l.Add(nil, "注文表", "1", "n1")
	l.Add(nil, long, "22", "n2")
	pad := strings.Repeat(" ", 24)
	whole := "NAME  " + pad + "  COUNT  LEADER\n注文表" + pad + "      1  n1\n" + long + "     22  n2\n"
	for columns, want := range map[int]string{
		0: whole, 45: whole,
		44: "NAME    COUNT  LEADER\n注文表      1  n1\n" + long + "\n           22  n2\n",
	} {
		var got strings.Builder
		if err := l.Print(&terminal.EscapingWriter{To: &got, Columns: columns}, "table"); err != nil || got.String() != want {
			t.Errorf("%d columns: %v\n%s\nwant\n%s", columns, err, &got, want)
		}
	}
}
