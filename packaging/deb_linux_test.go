package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	unitPath        = "/usr/lib/systemd/system/millrace.service"
	settingsPath    = "/etc/millrace/millrace.toml"
	needrestartPath = "/etc/needrestart/conf.d/millrace.conf"
	enabledPath     = "/etc/systemd/system/multi-user.target.wants/millrace.service"
)

// documented returns the first group of a pattern's first match in a page of the docs.
func documented(t *testing.T, page, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(read(t, "../docs/"+page))
	if found == nil {
		t.Fatalf("%s lacks %s", page, pattern)
	}
	return found[1]
}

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
	for end := time.After(waitTimeout); len(wanted) > 0; {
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
		m.write(settingsPath, documented(t, "install.md", `(?s)millrace.toml <<'END'\n(.*?)END`), 0o644)
		m.write("/run/secret", clusterSecret, 0o600)
		m.write("/run/admin-password", appPassword, 0o600)
		m.run("install", "-o", "millrace", "-m", "600", "/run/secret", "/run/admin-password", "/etc/millrace/")
		m.env = append(m.env, "MILLRACE_USER=admin", "MILLRACE_PASSWORD_FILE=/etc/millrace/admin-password")
		machines = append(machines, m)
		systemd = append(systemd, notifications(m.followUnit()))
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

	targets := strings.Split(documented(t, "monitoring.md", `targets: \["(.*)"\]`), `", "`)
	for i, m := range machines { // as Prometheus on another machine does
		_, port, _ := strings.Cut(targets[i], m.name+":")
		eventually(t, "the metrics of "+targets[i], func() bool { return m.answers(port, "/metrics") && m.answers(port, "/metrics/streams") })
	}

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

	// needrestart evaluates the file, and restarts no service whose pattern maps to 0.
	const spared = `do $ARGV[0]; for $s ("millrace.service", "millrace-ui.service") { print "$s " for grep { $s =~ $_ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}} }`
	if got := m.run("perl", "-e", spared, needrestartPath); got != "millrace.service " {
		t.Errorf("needrestart would spare %q", got)
	}
	// By its default dependencies, multi-user.target would wait until the node is ready.
	contains(t, read(t, m.root+unitPath), "\nDefaultDependencies=no\n", "\nConflicts=shutdown.target\nBefore=shutdown.target\n")

	systemd := notifications(m.followUnit())
	m.start()
	expect(t, systemd, "STATUS=starting", "READY=1")
	m.createOrders()
	m.publish("kept")

	m.uid = "0"
	m.gid = "0"
	contains(t, read(t, m.root+settingsPath), "[data]")
	if strings.Contains(m.run("dpkg", "--status", "millrace"), settingsPath) {
		t.Error("the settings are a conffile, so an upgrade would stop at a question")
	}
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

	m.run("mkdir", "-p", path.Dir(enabledPath))
	m.run("ln", "-s", unitPath, enabledPath)
	m.run("dpkg", "--no-triggers", "--remove", "millrace")
	if calls := read(t, m.root+"/run/calls"); !strings.Contains(calls, "stop millrace.service") || strings.Contains(calls, "disable") {
		t.Errorf("a removal must stop the node and keep it enabled, but it calls systemctl with:\n%s", calls)
	}
	m.run("test", "-L", enabledPath)
	m.run("dpkg", "--no-triggers", "--purge", "millrace")
	for _, gone := range []string{"/usr/bin/millrace", "/etc/millrace", unitPath, needrestartPath, enabledPath} {
		m.run("test", "!", "-e", gone, "-a", "!", "-L", gone)
	}
	contains(t, m.run("stat", "-c", "%U", "/var/lib/millrace/node.json"), "millrace")
}

// refused starts the node, and expects an exit after which systemd does not restart it.
func (m *machine) refused(parts ...string) {
	m.t.Helper()
	m.start()
	kill := time.AfterFunc(waitTimeout, func() { _ = m.node.Process.Kill() })
	defer kill.Stop()
	_ = m.node.Wait()
	contains(m.t, read(m.t, m.root+unitPath), fmt.Sprintf("\nRestartPreventExitStatus=%d\n", m.node.ProcessState.ExitCode()))
	contains(m.t, m.log(), parts...)
}

func TestDeb_dataElsewhere(t *testing.T) {
	t.Parallel()
	m := debianMachine(t, "single")
	introduce([]*machine{m}, "")
	check(t, os.Mkdir(m.root+"/run/disk", 0o755))
	check(t, syscall.Mount("tmpfs", m.root+"/run/disk", "tmpfs", syscall.MS_RDONLY, "size=16g")) // as by ProtectSystem
	notifications(m.followUnit())
	for settings, complaint := range map[string]string{
		`data.dir = "/run/disk/data"`:                "ReadWritePaths=/run/disk/data",
		`data.dri = "/run/disk/data"`:                `did you mean "data.dir"`,
		`bootstrap.admin_password_file = "/nowhere"`: "/nowhere",
	} {
		m.write(settingsPath, settings, 0o644)
		m.refused(complaint)
	}

	m.write(settingsPath, "", 0o644)
	m.start()
	m.await("millrace", "check", "ready")
	m.run("millrace", "stream", "create", "orders")
	stop(m)
	byHand, _ := m.command("env", "-u", "MILLRACE_DEFAULT_DATA__DIR", "millrace", "server", "--config", settingsPath).CombinedOutput()
	contains(t, string(byHand), "--data-dir /var/lib/millrace")
	check(t, syscall.Mount("", m.root+"/run/disk", "", syscall.MS_REMOUNT, ""))
	m.write(settingsPath, `data.dir = "/run/disk/data"`, 0o644)
	const both = "/run/disk/data holds no node, but /var/lib/millrace does"
	m.refused(both)
	said, _ := m.command("millrace", "config", "validate", settingsPath).CombinedOutput()
	contains(t, string(said), both)

	m.run("cp", "-a", "/var/lib/millrace", "/run/disk/data")
	m.start()
	m.await("millrace", "check", "ready")
	contains(t, m.run("millrace", "status", "-o", "json"), `"/run/disk/data"`)
	contains(t, m.run("millrace", "stream", "list"), "orders")
	contains(t, m.log(), "holds a node too")
}
