package whole

// This file checks R9: a backup of busy streams is one moment. Its steps are:
//
//	busy PARTITIONS SEED   starts writers that publish one message at a time to random partitions of a super stream, and store offsets
//	save HOW DURATION      backs the primary up, and checks the files. HOW is one of these, and happens so long into the backup:
//
//	plain    nothing else
//	super    exports only the super stream
//	resumed  continues the files of the previous backup, as after an interruption
//	create   adds streams, which the writers use at once
//	delete   deletes a stream
//	kill     kills a node
//	ahead    first adds a stream whose timestamps are an hour ahead, as after a leader with a fast clock

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	busyName    = "busy"
	aheadName   = "ahead"
	busyWriters = 3
	// busyPadding makes a backup take some time, and lets segments roll.
	busyPadding = 1500
	// disagreementMax is how far the nodes' cluster times may differ. Each node estimates the others' clocks in whole milliseconds.
	disagreementMax = 2 * time.Millisecond
)

// GenerateCuts draws a script of backups under load.
func GenerateCuts(seed uint64) Script {
	g := &sitesGenerator{Rand: rand.New(rand.NewPCG(seed, 4))}
	ways := strings.Fields("plain super create delete ahead")
	g.Shuffle(len(ways), func(i, j int) { ways[i], ways[j] = ways[j], ways[i] })
	ways = append(ways[:3], "plain", "resumed")
	switch seed % 3 {
	case 0:
		g.add("sites 3")
		ways = append(ways[2:], "kill")
	case 1:
		g.add("sites 1")
	case 2:
		g.add("sites 1 bucket kafka") // with tiered storage
	}
	g.add(fmt.Sprint("busy ", 5+g.IntN(5), g.Uint32()))
	for _, how := range ways {
		g.add("save", how, fmt.Sprint(g.IntN(40), "ms"))
	}
	return Script(g.script.String())
}

// busyLedger records what the writers have done. It is safe for concurrent use.
type busyLedger struct {
	mu       sync.Mutex
	streams  []string // that the writers choose from
	messages []busyMessage
	// stored has the time at which a stream's consumer first stored each offset.
	stored    map[location]time.Time
	confirmed map[string]uint64 // messages of each stream
}

// busyMessage has its index plus one as its body and its publishing id.
type busyMessage struct {
	stream, publisher string
	sent, confirmed   time.Time
}

// busyLoad is the state of the steps.
type busyLoad struct {
	busyLedger
	random *rand.Rand
	folder string // of the last full backup
	added  int    // streams
}

func (p *sites) doForCuts(s step) {
	switch s.verb {
	case "busy":
		p.kill(p.standby.machines...) // it would only cost time
		p.busy = &busyLoad{random: rand.New(rand.NewPCG(uint64(p.number(s.words[1])), 0))}
		p.busy.stored = map[location]time.Time{}
		p.busy.confirmed = map[string]uint64{}
		p.succeed(p.primary, fmt.Sprint("super create ", busyName, " --segment-bytes 65536 --partitions ", s.words[0]))
		for i := range p.number(s.words[0]) {
			p.busy.add(partitionName(busyName, i))
		}
	case "save":
		p.saveUnderLoad(s.words[0], p.duration(s.words[1]))
	default:
		p.fail("the script has an unknown step: %s", s.line)
	}
}

func (l *busyLedger) add(stream string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams = append(l.streams, stream)
}

// write publishes until ctx ends. After each message, it stores how far another stream is confirmed, like a consumer whose result that was.
func (l *busyLedger) write(ctx context.Context, c *client.Client, offsets *client.Conn, publisher string, random *rand.Rand) error {
	for wait.Sleep(ctx, time.Duration(random.IntN(1500))*time.Microsecond) {
		l.mu.Lock()
		stream := l.streams[random.IntN(len(l.streams))]
		l.messages = append(l.messages, busyMessage{stream: stream, publisher: publisher, sent: time.Now()})
		number := len(l.messages)
		l.mu.Unlock()
		body := fmt.Appendf(nil, "%d %s", number, strings.Repeat(".", busyPadding))
		if err := c.Publish(context.Background(), stream, client.Message{Body: body, PublishingID: uint64(number)}); err != nil {
			return err
		}
		l.mu.Lock()
		l.messages[number-1].confirmed = time.Now()
		l.confirmed[stream]++
		input := l.streams[random.IntN(len(l.streams))]
		at := location{input, l.confirmed[input] - 1}
		_, repeated := l.stored[at]
		stores := l.confirmed[input] > 0 && !repeated
		if stores {
			l.stored[at] = time.Now()
		}
		l.mu.Unlock()
		if stores {
			_ = offsets.StoreOffset(consumerName, at.stream, at.offset) // a lost store only makes the check weaker
		}
	}
	return nil
}

// startWriters returns a function that stops them.
func (p *sites) startWriters() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	config := client.Config{Addr: address(p.primary.machines[0].number, streamPort), Dial: sockets{&p.network, 0, context.Background()}.DialContext}
	var writers sync.WaitGroup
	failures := make([]error, busyWriters)
	for i := range busyWriters {
		publisher := fmt.Sprint("a name that is long enough to get a short id ", i)
		c, err := client.Open(ctx, config, client.Options{Reference: publisher, Patience: siteTimeout})
		p.must(err)
		offsets, err := client.Dial(ctx, config)
		p.must(err)
		random := rand.New(rand.NewPCG(p.busy.random.Uint64(), 0))
		writers.Go(func() {
			defer c.Close()
			defer offsets.Abort()
			failures[i] = p.busy.write(ctx, c, offsets, publisher, random)
		})
	}
	return func() {
		cancel()
		writers.Wait()
		for _, err := range failures {
			p.must(err)
		}
	}
}

func (p *sites) saveUnderLoad(how string, after time.Duration) {
	b := p.busy
	folder := p.newDir()
	line := "backup " + folder
	meanwhile := func() {}
	switch how {
	case "super":
		line = "stream export " + busyName + " " + folder
	case "resumed":
		p.must(os.Rename(b.folder, filepath.Join(folder, "incomplete")))
	case "ahead":
		p.addStreamAhead()
	case "create":
		meanwhile = func() {
			for range 3 {
				b.added++
				p.succeed(p.primary, fmt.Sprint("stream create added", b.added))
				b.add(fmt.Sprint("added", b.added))
			}
		}
	case "delete":
		p.succeed(p.primary, "stream create doomed")
		meanwhile = func() { p.succeed(p.primary, "stream delete --yes doomed") }
	case "kill":
		meanwhile = func() { p.kill(p.primary.machines[1+b.random.IntN(2)]) }
	}
	stop := p.startWriters()
	time.Sleep(150 * time.Millisecond)
	began := time.Now()
	done := make(chan outcome, 1)
	go func() { done <- p.command(p.primary, line) }()
	time.Sleep(after)
	meanwhile()
	got := <-done
	stop()
	if got.code != 0 {
		p.fail("R9: a backup under load fails: %v", got)
	}
	paths, _ := filepath.Glob(filepath.Join(folder, "0*")) // the pattern is valid
	p.checkCutoff(paths[0], began, how == "super")
	if how != "super" {
		b.folder = paths[0]
	}
	if p.primary.machines[0].settings.bucket != "" {
		time.Sleep(2 * uploadEvery) // so the next backup reads tiered messages
	}
}

// addStreamAhead imports a chunk from the future. Timestamps never decrease, so all later chunks get its time.
func (p *sites) addStreamAhead() {
	file, err := os.Create(filepath.Join(p.newDir(), aheadName))
	p.must(err)
	defer file.Close()
	w := archive.NewWriter(file, archive.Version1, 0, 0)
	at := chunk.Timestamp(time.Now().Add(time.Hour).UnixMilli())
	p.must(w.Add(&archive.Chunk{Content: chunk.Content{Timestamp: at, Entries: 1, Records: 1, Data: []byte("\x00\x00\x00\x010")}}))
	_, err = w.Finish(&archive.Batch{Description: &archive.Description{VHost: "/", Name: aheadName}})
	p.must(err)
	p.succeed(p.primary, "stream import "+file.Name()+" "+aheadName)
	p.busy.add(aheadName)
}

// savedState is what a backup has of the writers' work.
type savedState struct {
	numbers map[int]bool
	// lastSent is when the last message was sent, and lastStored when the last offset was stored.
	lastSent, lastStored time.Time
}

// checkCutoff reads a backup. The writers have stopped.
func (p *sites) checkCutoff(folder string, began time.Time, onlySuper bool) {
	saved := savedState{numbers: map[int]bool{}}
	files, _ := filepath.Glob(filepath.Join(folder, "*"+archive.StreamSuffix)) // the pattern is valid
	for _, path := range files {
		p.readSaved(path, &saved)
	}
	for i, m := range p.busy.messages {
		noted := strings.HasPrefix(m.stream, busyName) || m.stream == aheadName // a new stream has only the cutoff's time
		switch {
		case saved.numbers[i+1], onlySuper && !strings.HasPrefix(m.stream, busyName):
		case m.confirmed.Before(began):
			p.fail("R9: the backup lacks message %d of %s, which was confirmed %v before it began", i+1, m.stream, began.Sub(m.confirmed))
		case m.confirmed.Before(saved.lastStored) && noted:
			p.fail("R9: the backup lacks message %d of %s, but has an offset that was stored %v after its confirm", i+1, m.stream, saved.lastStored.Sub(m.confirmed))
		case m.confirmed.Add(disagreementMax).Before(saved.lastSent) && m.stream != aheadName:
			p.fail("R9: the backup lacks message %d of %s, but has one that was sent %v after its confirm", i+1, m.stream, saved.lastSent.Sub(m.confirmed))
		default:
			p.events.add("messages after a cutoff", 1)
		}
	}
}

// readSaved adds a stream's file to saved, and checks that its sequences and offsets are those of its messages.
func (p *sites) readSaved(path string, saved *savedState) {
	file, err := os.Open(path)
	p.must(err)
	defer file.Close()
	var numbers []int
	contents, err := archive.Scan(file, archive.Forever, func(c *archive.Chunk) error {
		for _, found := range busyBody.FindAllSubmatch(c.Data, -1) {
			number, _ := strconv.Atoi(string(found[1])) // it has only digits
			numbers = append(numbers, number)
		}
		return nil
	})
	p.must(err)
	if !slices.Contains(p.busy.streams, contents.Name) {
		return
	}
	want := map[string]uint64{}
	for _, number := range numbers {
		m := p.busy.messages[number-1]
		saved.numbers[number] = true
		saved.lastSent = later(saved.lastSent, m.sent)
		want[m.publisher] = uint64(number)
	}
	got := map[string]uint64{}
	for _, s := range contents.Sequences {
		got[s.PublisherName] = s.Sequence
	}
	if !maps.Equal(got, want) {
		p.fail("R9: the backup of %s has the sequences %v, but its messages have %v", contents.Name, got, want)
	}
	for _, o := range contents.Offsets {
		if o.ResumesAt() > contents.Next {
			p.fail("R9: the backup of %s ends at %d, but its consumer resumes at %d", contents.Name, contents.Next, o.ResumesAt())
		}
		saved.lastStored = later(saved.lastStored, p.busy.stored[location{contents.Name, uint64(o.Offset)}])
		p.events.add("offsets in a cutoff", 1)
	}
}

// busyBody finds the number of a writer's message in a chunk's data.
var busyBody = regexp.MustCompile(`(\d+) \.\.\.`)

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
