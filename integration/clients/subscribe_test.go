package clients

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// The JavaScript client calls the handler before declareConsumer returns if the answer to
// Subscribe and the first Deliver arrive in one read.
func TestJavaScript_handlerRunsAfterDeclareConsumer(t *testing.T) {
	skipUnlessChosen(t, javascript.name)
	js, n := javascript.install(t), harness.Start(t)
	js.play(t, "publish", n.Stream).publish(0, round)
	consumer := js.play(t, "consume-briefly", n.Stream)
	consumer.expect("ready")
	consumer.startRound(0)
	early := 0
	for range round {
		if consumer.next() != "in order" {
			early++
		}
	}
	t.Logf("FIGURE JavaScript handlers that ran before declareConsumer returned: %d of %d; goal 5", early, round)
	if early > 5 {
		t.Errorf("the handler ran early in %d of %d subscriptions", early, round)
	}
}
