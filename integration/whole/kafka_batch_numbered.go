package whole

import (
	"math/rand/v2"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// cheapFramings need no encoder, which would cost more than the rest of a request.
var cheapFramings = slices.DeleteFunc(slices.Clone(framings), func(f framing) bool { return f.codec > 0 && f.codec != snappyCodec })

// numberedBatch is a batch of a scripted idempotent producer, whose records the ledger knows.
type numberedBatch struct {
	at      sequence
	numbers []int // in the ledger
	base    int64 // once it is acknowledged
}

func (l *kafkaLedger) addBatch(producer int, at sequence, count int) *numberedBatch {
	b := &numberedBatch{at: at}
	for range count {
		b.numbers = append(b.numbers, l.addRecord(producer))
	}
	return b
}

func (l *kafkaLedger) acknowledgeBatch(b *numberedBatch, in topicPartition) {
	for i, number := range b.numbers {
		l.acknowledge(number, in.at(b.base+int64(i)))
	}
}

func (l *kafkaLedger) giveUpBatch(b *numberedBatch, fate recordFate) {
	for _, number := range b.numbers {
		l.giveUp(number, fate)
	}
}

// request draws the framing anew, so a stream may pack one attempt and convert another.
func (b *numberedBatch) request(to topicPartition) *kmsg.ProduceRequest {
	var samples []sample
	for _, number := range b.numbers {
		value := numberedValue(number)
		samples = append(samples, sample{key: value[:numberBytes], value: value, millis: recordMillis(number)})
	}
	return produceRequest(acksAll, to.gets(cheapFramings[rand.IntN(len(cheapFramings))].apply(b.at.batch(samples))))
}
