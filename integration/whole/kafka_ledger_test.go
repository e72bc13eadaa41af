package whole

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestKafkaLedger_namesEachViolation(t *testing.T) {
	for want, numbers := range map[string][]int{
		"<nil>":             {1, 2, 3, 4},
		"lack 1 of 4":       {1, 2, 3},
		"second copy":       {1, 2, 2, 4},
		"was told offset 3": {1, 2, 4},
		"for one reader":    {2},
		"nobody has sent":   {1, 2, 3, 4, 5},
	} {
		var l kafkaLedger
		for _, told := range []int64{0, 1, 2, 3} {
			l.acknowledge(l.addRecord(1), kafkaPartition(0).at(told))
		}
		if err := l.see(1, kafkaPartition(0).at(0)); err != nil {
			t.Fatal(err)
		}
		var log storedLog
		for offset, number := range numbers {
			log.entries = append(log.entries, entry{offset: uint64(offset), number: number})
		}
		if got := fmt.Sprint(l.compare(kafkaLogs{kafkaPartition(0): log})); !strings.Contains(got, want) {
			t.Errorf("the log %v gives %q, want %q", numbers, got, want)
		}
	}
}

func TestKafkaLedger_wantsTheOrderOfSending(t *testing.T) {
	var l kafkaLedger
	l.acknowledge(l.addRecord(1), kafkaPartition(0).at(1))
	l.acknowledge(l.addRecord(1), kafkaPartition(0).at(0))
	log := storedLog{entries: []entry{{offset: 0, number: 2}, {offset: 1, number: 1}}}
	if got := fmt.Sprint(l.compare(kafkaLogs{kafkaPartition(0): log})); !strings.Contains(got, "after record 2") {
		t.Errorf("two swapped records give %q", got)
	}
}

func TestKafkaLedger_acceptsANegativeOffsetOnlyAfterADisaster(t *testing.T) {
	logs := kafkaLogs{kafkaPartition(0): storedLog{entries: []entry{{number: 1}}}}
	for disaster, want := range map[bool]string{true: "<nil>", false: "was told offset -1"} {
		var l kafkaLedger
		number := l.addRecord(1)
		if disaster {
			l.acceptLoss(logs, time.Time{})
		}
		l.acknowledge(number, kafkaPartition(0).at(-1))
		if got := fmt.Sprint(l.compare(logs)); !strings.Contains(got, want) {
			t.Errorf("with a disaster %t, it gives %q", disaster, got)
		}
	}
}

func TestKafkaLedger_acceptsOnlyALossThatIsNewAndTold(t *testing.T) {
	for _, c := range []struct {
		left          []int
		saved, warned bool
		want          string
	}{
		{left: []int{1, 2, 3}, want: "<nil>"},
		{left: []int{1}, warned: true, want: "<nil>"},
		{left: []int{1}, want: "K8"},
		{left: []int{1}, saved: true, warned: true, want: "lack 2 of 3"},
		{left: []int{1, 3}, warned: true, want: "lack 1 of 3"},
	} {
		var l kafkaLedger
		for offset := range int64(3) {
			l.acknowledge(l.addRecord(1), kafkaPartition(0).at(offset))
		}
		var log storedLog
		for _, number := range c.left {
			log.entries = append(log.entries, entry{offset: uint64(number - 1), number: number})
		}
		logs := kafkaLogs{kafkaPartition(0): log}
		var saved time.Time
		if c.saved {
			saved = time.Now()
		}
		l.acceptLoss(logs, saved)
		if c.warned {
			l.warn(1)
		}
		if got := fmt.Sprint(cmp.Or(l.compare(logs), l.untold())); !strings.Contains(got, c.want) {
			t.Errorf("%+v gives %q", c, got)
		}
	}
}

// Records 1 and 3 are stored once. Record 2 has the fate, and was told offset 2 if it may repeat.
func TestKafkaLedger_judgesEachFate(t *testing.T) {
	for _, c := range []struct {
		fate recordFate
		log  []int
		want string
	}{
		{mayRepeat, []int{1, 2, 2, 3, 2}, "<nil>"},
		{mayRepeat, []int{1, 2, 3}, "lack 1 of 3"},
		{mayBeStored, []int{1, 3}, "<nil>"},
		{mayBeStored, []int{1, 3, 2}, "<nil>"},
		{mayBeStored, []int{1, 2, 2, 3}, "second copy"},
		{mayBeStored, []int{1, 2}, "lack 1 of 3"},
		{neverStored, []int{1, 3}, "<nil>"},
		{neverStored, []int{1, 2, 3}, "K10"},
	} {
		var l kafkaLedger
		l.acknowledge(l.addRecord(1), kafkaPartition(0).at(0))
		if second := l.addRecord(1); c.fate == mayRepeat {
			l.allowCopies(second)
			l.acknowledge(second, kafkaPartition(0).at(2))
		} else {
			l.giveUp(second, c.fate)
		}
		l.acknowledge(l.addRecord(1), kafkaPartition(0).at(int64(slices.Index(c.log, 3))))
		var log storedLog
		for offset, number := range c.log {
			log.entries = append(log.entries, entry{offset: uint64(offset), number: number})
		}
		if got := fmt.Sprint(l.compare(kafkaLogs{kafkaPartition(0): log})); !strings.Contains(got, c.want) || l.unanswered() != 0 {
			t.Errorf("%+v gives %q", c, got)
		}
	}
}
