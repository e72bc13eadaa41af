//go:build cases

package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A client creates an existing stream with other arguments. The refusal names the differences. Its
// advice gives the stream the wanted arguments, and loses no message.
func TestAdvice_streamDiffers(t *testing.T) {
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	for i, c := range []struct {
		there, asked string // flags
		says         string
		tries        string // of stream retention
	}{
		{"--max-age 7d", "", "max-age is 7D, asked for is none", "--set max-age=none"},
		{"", "--max-age 7d --max-bytes 1GB", "max-age is not set, asked for is 7D; max-length-bytes is not set, asked for is 1000000000", "--set max-age=7d --set max-bytes=1GB"},
		{"--max-age 7d --max-bytes 1GB", "--max-age 1w --max-bytes 2GB", "max-length-bytes is 1000000000, asked for is 2000000000", "--set max-bytes=2GB"},
		{"", "--segment-bytes 1MB", "stream-max-segment-size-bytes is not set, asked for is 1000000", ""},
		{"", "--replicas 1", "initial-cluster-size is not set, asked for is 1", ""},
	} {
		stream := fmt.Sprint("s", i)
		create := func(flags string) (int, string) {
			return w.Run("", append([]string{"stream", "create", stream, "--vhost", "shop"}, strings.Fields(flags)...)...)
		}
		if code, out := create(c.there); code != 0 {
			t.Fatalf("create %s: %d %s", c.there, code, out)
		}
		w.Run("kept\n", "publish", stream, "--vhost", "shop")
		code, out := create(c.asked)
		if code != 4 || !strings.Contains(out, ": "+c.says+"\n") || strings.Contains(out, "stream delete") {
			t.Errorf("create %s where it has %s: exit %d, want 4 and %q: %s", c.asked, c.there, code, c.says, out)
		}
		if c.tries == "" {
			continue
		}
		advice := "millrace stream retention " + stream + " --vhost shop " + c.tries
		if !strings.Contains(out, advice+" --dry-run  ") || !strings.Contains(out, advice+"  ") {
			t.Errorf("create %s does not advise %q: %s", c.asked, advice, out)
		}
		if code, out := w.Run("", strings.Fields(advice)[1:]...); code != 0 {
			t.Errorf("%s: %d %s", advice, code, out)
		}
		if code, out := create(c.asked); code != 4 || !strings.Contains(out, "there is nothing to do") {
			t.Errorf("create %s after %s: %d %s", c.asked, advice, code, out)
		}
		if _, out := w.Run("", "consume", stream, "--vhost", "shop", "--offset", "first"); out != "kept\n" {
			t.Errorf("V1: after %s the stream has %q", advice, out)
		}
	}
}
