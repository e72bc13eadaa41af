package integration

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

// limitsPage has the tables that the tests below hold the node to. To add a limit,
// write its line there and its case into limitCases.
const limitsPage = "../docs/limits.md"

// limitCases shows each limit on both sides of its value, by the line's first cell.
// What another test shows is named by triedBy.
var limitCases = merge(limitsOfHeldOffsets, limitsOfNames, limitsOfClients, limitsOfTenants, limitsOfFiles, limitsOfConsole, limitsShownElsewhere)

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

// TestLimits_page: each limit that the page states holds, just below and just beyond,
// and each number among the settings is on the page with its default.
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
	common := harness.Start(t)
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			try := limitCases[row.name]
			if try == nil {
				t.Fatalf("%s states this limit, and limitCases has no case for it", limitsPage)
			}
			try(&limit{t, row, common})
		})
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
	begin := time.Now()
	got, answer, err := l.common.Send(method, path, body)
	if err != nil || got != status || !strings.Contains(string(answer), says) {
		l.Errorf("%s %s: %d %s (%v), want %d with %q", method, path, got, answer, err, status, says)
	}
	if took := time.Since(begin); took > 5*refusedWithin {
		l.Errorf("the answer took %v, want %v", took, refusedWithin)
	}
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

// triedBy is the case of a limit that another test of this repository tries: in a folder,
// by its name.
func triedBy(folder, test string) func(*limit) {
	return func(l *limit) {
		if !strings.Contains(testSources(l.T, folder), "func "+test+"(") {
			l.Errorf("%s has no test %s, which is to show this limit", folder, test)
		}
	}
}

var limitsShownElsewhere = map[string]func(*limit){
	"connections of all HTTP ports":                                triedBy("internal/admission", "TestGuard_letsNewConnectionsIn"),
	"attempts of an export that retention overtakes":               triedBy("integration/backups", "TestExport_givesUpAfterFiveAttempts"),
	"references of a stream in a backup through another node":      triedBy("integration/backups", "TestSafety_referencesBeyondOneAnswer"),
	"definitions file":                                             triedBy("integration", "TestDefinitions_files"),
	"items on a page of the management API":                        triedBy("integration", "TestManagement_queues"),
	"columns that a management call selects":                       triedBy("integration", "TestManagement_queues"),
	"name filter of a management call":                             triedBy("integration", "TestManagement_queues"),
	"deleted streams that are kept for an [undelete](undelete.md)": triedBy("cluster/catalog", "TestDeleted_limit"),
	"time for an undelete":                                         triedBy("integration", "TestSafety_undeleteWindowIgnoresClocks"),
	"file of profiles":                                             triedBy("cmd/millrace/profile", "TestLoad_limit"),
	"AMQP values that are decoded to show a message":               triedBy("wire/amqp", "TestDecode_limits"),
	"nesting of those values":                                      triedBy("wire/amqp", "TestDecode_limits"),
	"memory of a node":                                             triedBy("node", "TestMemoryAlarm_endsLowerThanItBegins"),
	"name of a rack":                                               triedBy("node/config", "TestPlacementSettings"),
	"connections of an address":                                    triedBy("internal/admission", "TestAdmission_refusalsNameTheSetting"),
	"new connections of an address in a second":                    triedBy("internal/admission", "TestAdmission_refusalsNameTheSetting"),
	"connections that log in at once":                              triedBy("internal/admission", "TestAdmission_aCrowdWaitsForPlaces"),
	"connections of an address that log in at once":                triedBy("internal/admission", "TestAdmission_silenceMakesRoom"),
	"wrong passwords of a user from an address in a minute":        triedBy("internal/admission", "TestGuard_refusesAPairUntilItsMinuteIsOver"),
	"messages in the first chunk after a quiet second":             triedBy("integration", "TestChunks_startSmallAndGrow"),
	"chunks that a subscription is owed":                           triedBy("broker", "TestCredit_isCapped"),
	"unconfirmed bytes of a connection":                            triedBy("broker", "TestPublish_unconfirmedBytesStopTheReading"),
	"unconfirmed bytes of a node":                                  triedBy("broker", "TestPublish_nodeLimitStopsTheReadingOfAll"),
	"answers that a client has not read":                           triedBy("broker", "TestAnswers_thatAreNotReadStopTheReading"),
	"bytes of one turn of deliveries":                              triedBy("broker", "TestDeliver_oneBusySubscriptionStarvesNobody"),
	"streams of a cluster":                                         triedBy("cluster/catalog", "TestCreateStreams_most"),
	"stored offsets in a segment":                                  triedBy("segstore/plan", "TestRoll"),
	"free space, least":                                            triedBy("integration", "TestLowDisk_alarm"),
	"free space, least part of the disk":                           triedBy("segstore/plan", "TestDiskRule_Limits"),
	"free space below which retention runs, as a part of that":     triedBy("integration", "TestLowDisk_retentionFreesSpaceFirst"),
	"free space below which nothing is written, as a part of that": triedBy("replication", "TestDisk_belowTheFloorNothingIsWrittenAndNothingIsLost"),
	"from the connection to Open":                                  triedBy("broker", "TestHandshake_hasATimeThatNothingExtends"),
	"TLS handshake":                                                triedBy("broker", "TestTLS_unfinishedHandshakeIsCut"),
	"arrival of a whole frame":                                     triedBy("broker", "TestFrame_mustArriveWholeInTime"),
	"a client that does not read":                                  triedBy("broker", "TestDeliver_aBlockedSocketIsCutInTime"),
	"answer to Close":                                              triedBy("broker", "TestClose_unansweredEndsInTime"),
	"a command inside the node":                                    triedBy("broker", "TestGroup_joinUnknown"),
	"answer of a single active consumer":                           triedBy("broker", "TestGroup_unanswered"),
	"wait for the quorum check at a stop":                          triedBy("integration", "TestStop_quorumTimeout"),
	"drain at a stop":                                              triedBy("integration", "TestStop_drainTimeout"),
}
