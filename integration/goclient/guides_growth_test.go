package goclient

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A guideConsumer starts to read, and passes on text that has the body of each message as a word.
type guideConsumer func(t *testing.T, n *harness.Node, read func(text string)) (stop func())

// The guides' consumers of super streams miss nothing that a new partition gets before they find it. The relay's block
// is tested in examples. The other blocks declare plain streams, which can't grow.
func TestGuides_consumersMissNothingThroughAGrowth(t *testing.T) {
	t.Parallel()
	for page, row := range map[string]struct {
		stream string
		build  func(*testing.T) guideConsumer
	}{
		"README.md":        {"orders", func(t *testing.T) guideConsumer { return buildBlock(t, "README.md", "c.Consume(", "") }},
		"go.md":            {"sales", func(t *testing.T) guideConsumer { return buildBlock(t, "docs/go.md", "func serve(", mainOfServe) }},
		"compatibility.md": {"sales", func(*testing.T) guideConsumer { return joinAsInTheGuide }},
		"offsets.md":       {"payments", func(*testing.T) guideConsumer { return consumeByCommand }},
	} {
		t.Run(page, func(t *testing.T) {
			start := row.build(t)
			n := harness.Start(t)
			publisher := must(client.Open(t.Context(), client.Config{Addr: n.Stream}, client.Options{}))
			defer publisher.Close()
			for run, verb := range []string{"create", "grow --yes"} {
				partitions := run + 2
				n.Run(t, strings.Fields(fmt.Sprint("stream ", verb, " ", row.stream, " --partitions ", partitions))...).Want(0)
				var unread sync.Map
				for i := range 3 * partitions {
					body := fmt.Sprintf(`"%d-%d"`, run, i)
					unread.Store(body, true)
					harness.Must(t, publisher.Publish(t.Context(), fmt.Sprint(row.stream, "-", i%partitions), client.Message{Body: []byte(body)}))
				}
				stop := start(t, n, func(text string) {
					for word := range strings.FieldsSeq(text) {
						unread.Delete(word)
					}
				})
				rig.Retry(t, time.Minute, func() error {
					for body := range unread.Range {
						return fmt.Errorf("%s is unread", body)
					}
					return nil
				})
				stop()
			}
		})
	}
}

const mainOfServe = `
func main() {
	c, err := client.Connect(context.Background(), "rabbitmq-stream://guest:guest@localhost:5552")
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(serve(context.Background(), c, func(_ context.Context, bodies [][]byte) error {
		for _, body := range bodies {
			fmt.Println(string(body))
		}
		return nil
	}))
}`

// buildBlock builds a program from the Go block of a page that contains a text. It changes only the address.
func buildBlock(t *testing.T, page, text, more string) guideConsumer {
	block := regexp.MustCompile("```go\n([^`]*" + regexp.QuoteMeta(text) + "[^`]*)```").FindSubmatch(must(os.ReadFile("../../" + page)))
	if block == nil {
		t.Fatalf("%s has no block with %s", page, text)
	}
	before, after, found := strings.Cut(string(block[1])+more, `localhost:5552"`)
	if !found {
		t.Fatalf("the block of %s has another address", page)
	}
	source := before + `" + os.Args[1]` + after
	program := filepath.Join(t.TempDir(), "program")
	file := rig.WriteFile(t, "main.go", "package main\n"+importsOf(source)+source)
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, file).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return func(t *testing.T, n *harness.Node, read func(string)) func() {
		command := exec.CommandContext(t.Context(), program, n.Stream)
		command.Stderr = os.Stderr
		lines := bufio.NewScanner(must(command.StdoutPipe()))
		harness.Must(t, command.Start())
		go func() {
			for lines.Scan() {
				read(lines.Text())
			}
		}()
		return func() {
			harness.Must(t, command.Process.Kill())
			_ = command.Wait()
		}
	}
}

func joinAsInTheGuide(t *testing.T, n *harness.Node, read func(string)) func() {
	env := environment(t, n)
	handler := thenStore(func(m *amqp.Message) { read(string(m.GetData())) })
	member := must(ha.NewReliableSuperStreamConsumer(env, "sales", handler, groupOptions(env, "billing")))
	return func() { harness.Must(t, member.Close()) }
}

func consumeByCommand(t *testing.T, n *harness.Node, read func(string)) func() {
	read(n.Run(t, "consume", "payments", "--name", "billing").Want(0))
	return func() {}
}
