package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	unitPath     = "/usr/lib/systemd/system/millrace.service"
	settingsPath = "/etc/millrace/millrace.toml"
	// clusterSettings follows docs/install.md.
	clusterSettings = `join = ["a:7081", "b:7081", "c:7081"]
bootstrap.expect = 3
cluster.secret_file = "/etc/millrace/secret"
node.addr = ":7081"
advertised.host = "{{.NodeName}}"
`
)

// debianMachine installs the deb into an overlay of this machine's root folder. All changes
// stay in memory. An empty /run hides the real systemd.
func debianMachine(t *testing.T, name string) *machine {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("this test needs dpkg")
	}
	m := newMachine(t, name)
	call(t, "mkdir", m.dir+"/upper", m.dir+"/work")
	check(t, syscall.Mount("overlay", m.root, "overlay", 0, fmt.Sprintf("lowerdir=/,upperdir=%s/upper,workdir=%[1]s/work", m.dir)))
	for dir, kind := range map[string]string{"/run": "tmpfs", "/dev": "tmpfs", "/proc": "proc"} {
		check(t, syscall.Mount(kind, m.root+dir, kind, 0, ""))
	}
	call(t, "mknod", "-m", "666", m.root+"/dev/null", "c", "1", "3")
	m.env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	m.write("/run/millrace.deb", read(t, forHost(t, ".deb")), 0o644)
	m.install()
	return m
}

func (m *machine) install() {
	m.run("dpkg", "--no-triggers", "--path-include=*", "--install", "/run/millrace.deb")
}

// followUnit takes the user, variables and command from the installed unit. It returns the
// socket at which systemd would listen.
func (m *machine) followUnit() net.PacketConn {
	unit := read(m.t, m.root+unitPath)
	contains(m.t, unit, "\nType=notify\n", "\nWatchdogSec=")
	for _, line := range regexp.MustCompile(`(?m)^(\w+)=(.*)$`).FindAllStringSubmatch(unit, -1) {
		switch key, value := line[1], line[2]; key {
		case "User":
			m.uid, m.gid = strings.TrimSpace(m.run("id", "-u", value)), strings.TrimSpace(m.run("id", "-g", value))
		case "Environment":
			m.env = append(m.env, value)
		case "ExecStart":
			m.server = append([]string{"env", "NOTIFY_SOCKET=/run/notify", "WATCHDOG_USEC=1000000"}, strings.Fields(value)...)
		}
	}
	socket, err := net.ListenPacket("unixgram", m.root+"/run/notify")
	check(m.t, err)
	m.t.Cleanup(func() { socket.Close() })
	check(m.t, os.Chmod(m.root+"/run/notify", 0o666))
	return socket
}

// notifications reads a socket all the time, because a full one would block the node.
func notifications(socket net.PacketConn) <-chan string {
	received := make(chan string, 10_000)
	go func() {
		buffer := make([]byte, 1024)
		for {
			n, _, err := socket.ReadFrom(buffer)
			if err != nil {
				return
			}
			received <- string(buffer[:n])
		}
	}()
	return received
}

// expect checks the next notifications. It skips the watchdog's unless they are wanted.
func expect(t *testing.T, received <-chan string, wanted ...string) {
	t.Helper()
	for end := time.After(patience); len(wanted) > 0; {
		select {
		case got := <-received:
			if strings.Contains(got, wanted[0]) {
				wanted = wanted[1:]
			} else if got != "WATCHDOG=1" {
				t.Fatalf("systemd got %q, want %q", got, wanted[0])
			}
		case <-end:
			t.Fatalf("systemd never got %q", wanted[0])
		}
	}
}

func TestDeb_cluster(t *testing.T) {
	t.Parallel()
	var machines []*machine
	var systemd []<-chan string
	for _, name := range []string{"a", "b", "c"} {
		m := debianMachine(t, name)
		m.write(settingsPath, clusterSettings, 0o644)
		m.write("/run/secret", clusterSecret, 0o600)
		m.run("install", "-o", "millrace", "-m", "600", "/run/secret", "/etc/millrace/secret")
		machines, systemd = append(machines, m), append(systemd, notifications(m.followUnit()))
	}
	introduce(machines, "")

	machines[0].start()
	eventually(t, "check ready to name the missing nodes", func() bool {
		cmd := machines[0].command("millrace", "check", "ready")
		out, _ := cmd.Output()
		return cmd.ProcessState.ExitCode() == 2 && strings.Contains(string(out), "1 of 3")
	})
	expect(t, systemd[0], "STATUS=starting", "WATCHDOG=1", "WATCHDOG=1")
	machines[1].start()
	machines[2].start()
	expect(t, systemd[0], "READY=1", "WATCHDOG=1")

	restartLeader(t, machines)
	expect(t, systemd[0], "STOPPING=1\nSTATUS=draining", "STATUS=stopping", "STATUS=starting", "READY=1")
}

func TestDeb_installUpgradePurge(t *testing.T) {
	t.Parallel()
	m := debianMachine(t, "single")
	introduce([]*machine{m}, "")
	contains(t, m.run("stat", "-c", "%U:%G %a", "/var/lib/millrace"), "millrace:millrace 700")
	if found := m.run("find", "/var/lib/millrace", "/etc", "-path", "/var/lib/millrace/*", "-o", "-name", "millrace.service"); found != "" {
		t.Errorf("the installation has started or enabled the node: %s", found)
	}
	contains(t, m.run("dpkg", "--listfiles", "millrace"), "/man1/millrace-server.1.gz", "/completions/millrace", "/vendor-completions/_millrace", noticesName)
	if _, err := exec.LookPath("systemd-analyze"); err == nil {
		out, err := m.command("systemd-analyze", "verify", "--man=no", unitPath).CombinedOutput()
		if err != nil || strings.Contains(string(out), "millrace") {
			t.Errorf("systemd-analyze: %v\n%s", err, out)
		}
	}

	systemd := notifications(m.followUnit())
	m.start()
	expect(t, systemd, "STATUS=starting", "READY=1")
	m.createOrders()
	m.publish("kept")

	m.uid, m.gid = "0", "0"
	m.write(settingsPath, "# edited\n", 0o644)
	// From here on, the package's scripts find a systemd that records their calls.
	m.run("mkdir", "-p", "/run/systemd/system")
	m.write("/usr/bin/systemctl", "#!/bin/sh\necho \"$@\" >>/run/calls\n", 0o755)
	m.install()
	if calls := read(t, m.root+"/run/calls"); calls != "daemon-reload\ndaemon-reload\nis-active --quiet millrace.service\n" {
		t.Errorf("an upgrade must leave the node alone, but it calls systemctl with:\n%s", calls)
	}
	contains(t, read(t, m.root+settingsPath), "# edited")
	contains(t, m.consume(), "kept")
	stop(m)

	m.run("dpkg", "--no-triggers", "--purge", "millrace")
	contains(t, read(t, m.root+"/run/calls"), "stop millrace.service", "disable millrace.service")
	for _, gone := range []string{"/usr/bin/millrace", "/etc/millrace", unitPath} {
		m.run("test", "!", "-e", gone)
	}
	contains(t, m.run("stat", "-c", "%U", "/var/lib/millrace/node.json"), "millrace")
}
