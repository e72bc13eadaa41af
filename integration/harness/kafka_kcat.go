package harness

import (
	"context"
	"os/exec"
	"strings"
	"testing"
)

// KcatAsGuest are the arguments with which kcat logs in.
const KcatAsGuest = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=guest -X sasl.password=guest"

// Kcat runs librdkafka's command-line client against an address, and returns its output. It splits args at blanks.
func Kcat(t testing.TB, addr, input string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("install kcat, as .ci/run does")
	}
	ctx, cancel := context.WithTimeout(t.Context(), readyWithin)
	defer cancel()
	// -F keeps the developer's own settings out.
	kcat := exec.CommandContext(ctx, "kcat", strings.Fields("-F /dev/null -b "+addr+" "+strings.Join(args, " "))...)
	kcat.Stdin = strings.NewReader(input)
	var complaints strings.Builder
	kcat.Stderr = &complaints
	out, err := kcat.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", kcat, err, out, &complaints)
	}
	return string(out)
}
