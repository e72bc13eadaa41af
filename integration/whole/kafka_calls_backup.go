package whole

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
)

// This file checks K19. A source, such as Kafka Connect's, writes records, and then notes in a compact topic how far
// it has come. If a backup had a later position than records, the restored source would skip the difference.

// runBackupTrial runs alone, because a backup covers all virtual hosts.
func (w *world) runBackupTrial() {
	t := w.newCallTrial("K19", "source")
	folder := w.newDir()
	w.conduct(func() { t.runAlone(func(t *callTrial) { t.backUpBesideSource(folder) }) })
}

func (t *callTrial) backUpBesideSource(folder string) {
	c := t.connect()
	// In the order of the names, a backup would spend long on ballast, between one output and the positions.
	outputs := append(c.newTopic("above", 1), c.newTopic("trailing", 1)...)
	positions := c.newTopic("positions", 1, "cleanup.policy=compact")[0]
	for _, log := range c.newTopic("ballast", 4+rand.IntN(3)) {
		c.write(log, plainSamples(50, 2000))
	}
	advance := func() {
		for _, log := range outputs {
			c.write(log, plainSamples(1, 100))
		}
		c.write(positions, plainSamples(1, 8))
	}
	advance()

	var got outcome
	var done atomic.Bool
	together(func() {
		defer done.Store(true)
		got = t.command("backup -o json " + folder)
	}, func() {
		for !done.Load() {
			advance()
		}
	})
	t.check(got.code == 0, "%v", got)

	saved := t.savedMessages(got)
	position := saved[partitionName(positions.topic, 0)]
	t.check(position > 0, "the backup lacks the source's first position: %v", got)
	for _, log := range outputs {
		name := partitionName(log.topic, int(log.number))
		t.check(saved[name] >= position, "the backup has the source's position %d, but only %d records of %s", position, saved[name], name)
	}
}

// savedMessages reads the report of a backup, which follows its notes.
func (t *callTrial) savedMessages(backup outcome) map[string]int {
	var report struct {
		Streams []struct {
			Name     string
			Messages int
		}
	}
	_, rest, _ := strings.Cut(backup.text, "{")
	t.expect(fmt.Sprint("the report of ", backup), json.NewDecoder(strings.NewReader("{"+rest)).Decode(&report), nil)
	saved := map[string]int{}
	for _, s := range report.Streams {
		saved[s.Name] = s.Messages
	}
	return saved
}
