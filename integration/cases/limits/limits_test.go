//go:build cases

package limits

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/wire"
)

// To add a limit, write its row in limitsPage. Then add its case to limitCases, or name its test in
// casesPage.
const (
	limitsPage = "../../../docs/reference/limits.md"
	casesPage  = "../../CASES.md"
)

// limitCases tries limits on both sides of their values. The key is the row's first cell.
var limitCases = merge(limitsOfNames, limitsOfClients, limitsOfTenants, limitsOfFiles)

// noLimits are the numbers among the settings that bound nothing.
var noLimits = []string{"advertised.port", "advertised.tls_port", "bootstrap.expect"}

// A limitRow is one line of the tables. Times are in nanoseconds.
type limitRow struct {
	name, setting string
	value         int64
}

// A limit is a row under test.
type limit struct {
	*testing.T
	limitRow
	common *harness.Node // one at its defaults, for all rows; names must differ
}

func merge[V any](all ...map[string]V) map[string]V {
	into := map[string]V{}
	for _, some := range all {
		maps.Copy(into, some)
	}
	return into
}

// limitRows reads the page.
func limitRows(t *testing.T) (rows []limitRow) {
	t.Helper()
	page, err := os.ReadFile(limitsPage)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if len(cells) < 4 || strings.HasPrefix(cells[0], "---") || strings.TrimSpace(cells[0]) == "limit" {
			continue
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		row := limitRow{name: cells[0], setting: strings.Trim(cells[2], "`")}
		var ok bool
		if row.value, ok = limitValue(cells[1]); !ok || cells[3] == "" {
			t.Errorf("%s: the line has no value or does not say what happens beyond it: %q", row.name, line)
		}
		rows = append(rows, row)
	}
	return rows
}

// limitValue reads a number, a size or a time. Settings have 0 for what is derived or
// not limited.
func limitValue(text string) (int64, bool) {
	if text == "none" || text == "derived" {
		return 0, true
	}
	if n, ok := usertext.Whole(strings.TrimSuffix(text, " %")); ok {
		return n, true
	}
	if n, ok := usertext.Size(text); ok {
		return n, true
	}
	d, ok := usertext.Duration(text)
	return int64(d), ok
}

// Each numeric setting is on the page with its default, and each row that has a case holds just
// below and just beyond its value. CASES.md must name a test for every other row.
func TestLimits_page(t *testing.T) {
	t.Parallel()
	rows := limitRows(t)
	var settings []struct {
		Key   string `json:"key"`
		Value any    `json:"value"`
	}
	if err := json.Unmarshal([]byte(harness.Run(t, "config", "show", "--effective", "-o", "json")), &settings); err != nil {
		t.Fatal(err)
	}
	for _, s := range settings {
		at := slices.IndexFunc(rows, func(r limitRow) bool { return r.setting == s.Key })
		number, isNumber := s.Value.(float64)
		value := int64(number)
		if text, ok := s.Value.(string); ok && (at >= 0 || strings.HasSuffix(s.Key, "_timeout")) {
			value, isNumber = limitValue(text)
		}
		switch {
		case at < 0 && isNumber && !slices.Contains(noLimits, s.Key):
			t.Errorf("the setting %s is a limit without a line in %s", s.Key, limitsPage)
		case at >= 0 && value != rows[at].value:
			t.Errorf("the default of %s is %v, but the page says %d", s.Key, s.Value, rows[at].value)
		}
	}
	elsewhere, err := os.ReadFile(casesPage)
	if err != nil {
		t.Fatal(err)
	}
	common := harness.Start(t)
	for _, row := range rows {
		if try := limitCases[row.name]; try != nil {
			t.Run(row.name, func(t *testing.T) {
				t.Parallel()
				try(&limit{t, row, common})
			})
		} else if !strings.Contains(string(elsewhere), "\n| "+row.name+" | `") {
			t.Errorf("the limit %q has no case in limitCases and no test in %s", row.name, casesPage)
		}
	}
	for name := range limitCases {
		if !slices.ContainsFunc(rows, func(r limitRow) bool { return r.name == name }) {
			t.Errorf("limitCases has %q, which the page does not state", name)
		}
	}
}

// refusedWithin is the time in which a refusal is quick.
const refusedWithin = time.Second

// beyond runs what exceeds the limit. It returns what the node says.
func (l *limit) beyond(do func() string) string {
	l.Helper()
	begin := time.Now()
	said := do()
	if took := time.Since(begin); took > 5*refusedWithin {
		l.Errorf("the refusal took %v, want %v", took, refusedWithin)
	}
	if said == "" {
		l.Error("nothing is refused beyond the limit")
	}
	return said
}

// below checks that something within the limit works.
func (l *limit) below(err error) {
	l.Helper()
	if err != nil {
		l.Errorf("within the limit: %v", err)
	}
}

// refused runs what exceeds the limit, and checks the code by which it is refused.
func (l *limit) refused(code wire.ResponseCode, do func() error) {
	l.Helper()
	l.beyond(func() string {
		err := do()
		if client.Code(err) != code {
			l.Errorf("beyond the limit: %v, want code %d", err, code)
		}
		return errorText(err)
	})
}

// answered sends a request to the node's HTTP API and checks the status. An answer of
// a refusal must name the limit.
func (l *limit) answered(status int, method, path string, body any, says string) {
	l.Helper()
	l.common.Request(method, path, body, harness.Within(5*refusedWithin)).Want(l.T, status, says)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// at starts a node with the row's setting at a value that is quick to reach.
func (l *limit) at(value string) *harness.Node {
	l.Helper()
	return harness.Start(l, "MILLRACE_"+strings.ToUpper(strings.ReplaceAll(l.setting, ".", "__"))+"="+value)
}
