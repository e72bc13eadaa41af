//go:build cases

package operations

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// hardening lists the rights that the systemd unit takes from the node. Together they give the
// score of systemd-analyze.
var hardening = map[string]string{
	"UMask": "0077", "StateDirectoryMode": "0700", "ProtectSystem": "strict", "ProtectHome": "yes", "PrivateTmp": "yes", "PrivateDevices": "yes",
	"CapabilityBoundingSet": "", "AmbientCapabilities": "", "NoNewPrivileges": "yes", "RestrictSUIDSGID": "yes",
	"RestrictAddressFamilies": "AF_INET AF_INET6 AF_NETLINK AF_UNIX", "SystemCallFilter": "@system-service mincore ~@privileged @resources",
	"SystemCallArchitectures": "native", "MemoryDenyWriteExecute": "yes", "LockPersonality": "yes", "RestrictNamespaces": "yes", "RestrictRealtime": "yes",
	"RemoveIPC": "yes", "KeyringMode": "private", "ProtectProc": "invisible", "ProtectClock": "yes", "ProtectControlGroups": "yes", "ProtectHostname": "yes",
	"ProtectKernelLogs": "yes", "ProtectKernelModules": "yes", "ProtectKernelTunables": "yes",
}

// TestUnit_hardened: a node that systemd runs may do no more than it needs.
func TestUnit_hardened(t *testing.T) {
	t.Parallel()
	unit := harness.Run(t, "generate", "systemd")
	is := map[string]string{}
	for line := range strings.Lines(unit) {
		if key, value, found := strings.Cut(strings.TrimSpace(line), "="); found && !strings.HasPrefix(key, "#") {
			is[key] = strings.TrimSpace(is[key] + " " + value)
		}
	}
	for key, want := range hardening {
		if value, set := is[key]; !set || value != want {
			t.Errorf("the unit has %s=%s (set: %v), want %s", key, value, set, want)
		}
	}
	t.Run("score", func(t *testing.T) {
		analyze, err := exec.LookPath("systemd-analyze")
		if err != nil {
			t.Skip("systemd-analyze (of systemd 250 or later) is needed for its score; the table above has what that is made of")
		}
		file := filepath.Join(t.TempDir(), "millrace.service")
		if err := os.WriteFile(file, []byte(unit), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.CommandContext(t.Context(), analyze, "security", "--offline=true", "--no-pager", file).CombinedOutput()
		score := regexp.MustCompile(`Overall exposure level for millrace.service: ([0-9.]+)`).FindSubmatch(out)
		if score == nil {
			t.Fatalf("systemd-analyze gives no score: %v\n%s", err, out)
		}
		exposure, err := strconv.ParseFloat(string(score[1]), 64)
		if err != nil || exposure >= 3 {
			t.Errorf("the unit's exposure is %s of 10, want less than 3\n%s", score[1], out)
		}
		t.Logf("FIGURE exposure of the systemd unit: %s of 10; goal 3", score[1])
	})
}
