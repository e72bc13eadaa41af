package route

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

const testStream = 0x0102030405060708

// userChunk returns a stored chunk of testStream.
func userChunk(base, gap chunk.Offset, records int) []byte {
	var b chunk.Builder
	b.Reset(nil, nil)
	for range records {
		b.AppendRun(chunk.AppendSimple(nil, []byte("m")), 1, 1)
	}
	head, data, _ := b.Finish(&chunk.Meta{Incarnation: testStream, LSN: 2, Epoch: 1, BaseOffset: base, Hole: gap, Timestamp: 1})
	return append(head, data...)
}

func answerWith(next chunk.Offset, tooLarge int, chunks ...[]byte) []byte {
	head := make([]byte, answerHead)
	putAnswerHead(head, next, tooLarge)
	return append(head, bytes.Join(chunks, nil)...)
}

// No consumer gets a chunk that is damaged, foreign or out of order.
func TestDecodeAnswer(t *testing.T) {
	t.Parallel()
	a, b := userChunk(9, 0, 2), userChunk(11, 0, 1)
	flipped := func(c []byte, at int) []byte {
		c = slices.Clone(c)
		c[at] ^= 1
		return c
	}
	foreign := slices.Clone(a)
	chunk.Restamp(7, foreign[:chunk.HeadLengthMin], 0)
	control, _ := chunk.BuildControl(chunk.Delta, &chunk.Meta{Incarnation: testStream, LSN: 2, Epoch: 1, BaseOffset: 11}, nil)
	for _, row := range []struct {
		name   string
		answer []byte
		good   bool
	}{
		{"two chunks, of which the first holds the offset", answerWith(12, 0, a, b), true},
		{"retention has deleted the offset", answerWith(12, 0, b), true},
		{"retention has deleted all", answerWith(50, 0), true},
		{"a hole", answerWith(21, 0, a, userChunk(20, 9, 1)), true},
		{"the replica lags", answerWith(10, 0), true},
		{"a large chunk", answerWith(10, 1<<24), true},
		{"nothing", nil, false},
		{"a step back", answerWith(9, 0), false},
		{"a chunk before the offset", answerWith(10, 0, userChunk(8, 0, 2)), false},
		{"a gap", answerWith(21, 0, a, userChunk(20, 0, 1)), false},
		{"a chunk twice", answerWith(11, 0, a, a), false},
		{"another end than the chunks'", answerWith(13, 0, a, b), false},
		{"damaged data", answerWith(11, 0, flipped(a, len(a)-1)), false},
		{"a damaged head", answerWith(11, 0, flipped(a, 20)), false},
		{"half a chunk", answerWith(11, 0, a[:len(a)-1]), false},
		{"bytes after the chunks", answerWith(11, 0, a, []byte{0}), false},
		{"another stream's chunk", answerWith(11, 0, foreign), false},
		{"a control chunk", answerWith(11, 0, control), false},
		{"a chunk beyond the format's limit", answerWith(10, chunkBytesMax+1), false},
		{"chunks beside a large one", answerWith(11, 1<<24, a), false},
	} {
		if _, _, err := decodeAnswer(testStream, 10, row.answer); row.good && err != nil || !row.good && !errors.Is(err, errBadAnswer) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

func TestPick(t *testing.T) {
	t.Parallel()
	list := []candidate{{node: "rack", rank: soundInRack}, {node: "far", rank: soundElsewhere}, {node: "far too", rank: soundElsewhere}, {node: "here", rank: poorHere}}
	type ago = map[string]time.Duration
	for _, row := range []struct {
		name, current string
		failed        ago
		want          string
	}{
		{"the best one", "", nil, "rack"},
		{"the next one after a failure", "", ago{"rack": 0}, "far"},
		{"a poor one before those that have failed", "", ago{"rack": time.Second, "far": 0, "far too": 0}, "here"},
		{"the oldest failure if all have failed", "", ago{"rack": time.Second, "far": 2 * time.Second, "far too": 0, "here": 0}, "far"},
		{"none during the pause", "", ago{"rack": 0, "far": 0, "far too": 0, "here": 0}, ""},
		{"no change within a rank", "far too", ago{"rack": time.Second}, ""},
		{"back to the own rack", "far", ago{"rack": shunFor}, "rack"},
		{"away from a poor one", "here", nil, "rack"},
	} {
		now, failures := time.Now(), map[string]time.Time{}
		for node, since := range row.failed {
			failures[node] = now.Add(-since)
		}
		if got := pick(list, failures, row.current, now); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

// A Reader without Wake watches nothing, so the block itself must wake it.
func TestBlock_wakesBlockingReaders(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		atTail  bool
		readers int
	}{{true, 1}, {false, crowdMin}} {
		synctest.Test(t, func(t *testing.T) {
			r := &ConsumerLog{all: newConsumerLogs(t.Context(), Config{}), users: 1}
			r.watchers.Store(new([]*func()))
			r.raise(0, 1)
			r.blocks.sorted = []*block{{consumerLog: r, state: asked, atTail: row.atTail}}
			returned := make(chan error, row.readers)
			for range row.readers {
				go func() {
					_, _, err := segstore.NewReader(&cursor{consumerLog: r}, 0).Next(0)
					returned <- err
				}()
			}
			synctest.Wait()
			if len(returned) > 0 {
				t.Fatalf("a Reader has not waited: %v", <-returned)
			}
			r.Release()
			synctest.Wait()
			if len(returned) < row.readers {
				t.Fatalf("%+v: %d Readers have returned", row, len(returned))
			}
		})
	}
}
