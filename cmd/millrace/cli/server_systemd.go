package cli

import (
	"context"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// This file reports to a node's service manager.
//
// Outside a unit of Type=notify, everything here does nothing.

// exitBadSettings is the code after which the unit does not restart a node (EX_CONFIG). The usual
// code 2 would not do, because Go also ends with it after a panic or the watchdog's signal.
const exitBadSettings = 78

func underSystemd() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// forGood marks a failed start that only a change of the settings or of the data directory cures.
func forGood(p *terminal.Problem) *terminal.Problem {
	if underSystemd() {
		p.Code = exitBadSettings
	}
	return p
}

// pingsPerTimeout leaves a margin for late pings on a busy machine.
const pingsPerTimeout = 4

// systemdNotifier reports a node's state, which `systemctl status` shows.
type systemdNotifier struct{ Log hclog.Logger }

// Starting reports that the node is starting. That lasts while it waits for other nodes.
func (n systemdNotifier) Starting() {
	n.send("STATUS=starting; millrace check ready says what it waits for")
}

// Ready reports that the node serves clients.
func (n systemdNotifier) Ready() { n.send(daemon.SdNotifyReady + "\nSTATUS=running") }

// Draining reports that the node prepares the cluster for its stop.
func (n systemdNotifier) Draining() { n.send(daemon.SdNotifyStopping + "\nSTATUS=draining") }

// Stopping reports that the node closes its connections and files.
func (n systemdNotifier) Stopping() { n.send(daemon.SdNotifyStopping + "\nSTATUS=stopping") }

// KeepAlive pings the watchdog until ctx ends. Like /healthz, a ping shows only that the
// process runs: a restart would not help a node without a majority or with a slow disk.
func (n systemdNotifier) KeepAlive(ctx context.Context) {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		n.Log.Warn("systemd's watchdog settings are invalid", "error", err)
	}
	if timeout <= 0 {
		return
	}
	for {
		n.send(daemon.SdNotifyWatchdog)
		select {
		case <-time.After(timeout / pingsPerTimeout):
		case <-ctx.Done():
			return
		}
	}
}

func (n systemdNotifier) send(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		n.Log.Warn("systemd can't be notified", "error", err)
	}
}
