package mirror

import "testing"

func TestProgress_mayBeAhead(t *testing.T) {
	for name, row := range map[string]struct {
		progress
		want bool
	}{
		"the others have passed its last record": {progress{started: atSecond(1), copiedAt: atSecond(5), others: watermark{at: atSecond(5)}}, false},
		"a later record":                         {progress{started: atSecond(1), copiedAt: atSecond(6), others: watermark{at: atSecond(5)}}, true},
		"another mirror has stopped":             {progress{started: atSecond(1), copiedAt: atSecond(2), others: watermark{at: atSecond(5), partial: true}}, true},
		"a new leader, before the source's loss": {progress{started: atSecond(4), others: watermark{at: atSecond(5)}}, false},
		"a new leader, after the source's loss":  {progress{started: atSecond(6), others: watermark{at: atSecond(5)}}, true},
		"no watermark":                           {progress{started: atSecond(1)}, true},
	} {
		if got := row.mayBeAhead(); got != row.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestProgress_staysAheadIfTheSourceReturnsEmpty(t *testing.T) {
	p := progress{copiedAt: atSecond(6)}
	p.takeWatermark(watermark{at: atSecond(5)})
	p.failure = errMissing
	p.takeWatermark(watermark{at: atSecond(60)})
	if !p.mayBeAhead() {
		t.Error("the mirror counts as passed by the others")
	}
}
