package clients

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// An ordersDatabase is a PostgreSQL server whose table orders gets 20 rows a second, with the ids 1, 2 and so on.
type ordersDatabase struct {
	t               *testing.T
	bin, host, port string
}

func startOrdersDatabase(t *testing.T) *ordersDatabase {
	installed, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	harness.Must(t, err)
	if installed == nil {
		t.Fatal("install Debian's package postgresql, as scripts/long.sh does")
	}
	d := &ordersDatabase{t: t, bin: filepath.Dir(installed[0])}
	d.host, d.port, err = net.SplitHostPort(nettest.FreeAddress(t))
	harness.Must(t, err)
	d.startServer()
	rig.Retry(t, countedWithin, func() error { return d.psql("-c", "CREATE TABLE orders (id serial PRIMARY KEY)").Run() })

	writer := d.psql()
	writer.Stdin = strings.NewReader(`INSERT INTO orders DEFAULT VALUES \watch 0.05` + "\n")
	d.runUntilTheEnd(writer)
	return d
}

func (d *ordersDatabase) startServer() {
	dir, err := os.MkdirTemp("", "postgres") // another user can't enter the test's own folder
	harness.Must(d.t, err)
	d.t.Cleanup(func() { _ = os.RemoveAll(dir) })
	owner := &syscall.SysProcAttr{}
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		owner.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		harness.Must(d.t, os.Chown(dir, nobody, nobody))
	}
	log := createCountingLog(d.t, "postgres")
	command := func(name string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(d.bin, name), append(args, "-D", dir)...)
		c.Dir, c.SysProcAttr, c.Stdout, c.Stderr = dir, owner, log, log
		return c
	}
	if err := command("initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync").Run(); err != nil {
		d.t.Fatalf("initdb: %v\n%s", err, countingLogTail(log))
	}
	d.runUntilTheEnd(command("postgres", "-h", d.host, "-p", d.port, "-k", "", "-c", "wal_level=logical", "-c", "fsync=off"))
}

// runUntilTheEnd stops the command with SIGQUIT, which makes the server end its children too.
func (d *ordersDatabase) runUntilTheEnd(command *exec.Cmd) {
	harness.Must(d.t, command.Start())
	d.t.Cleanup(func() {
		_ = command.Process.Signal(syscall.SIGQUIT) // it may have ended already
		_ = command.Wait()                          // the error only repeats the signal
	})
}

func (d *ordersDatabase) psql(args ...string) *exec.Cmd {
	return exec.Command(filepath.Join(d.bin, "psql"), append(args, "-XAt", "-h", d.host, "-p", d.port, "-U", "postgres")...)
}

func (d *ordersDatabase) rows() int {
	d.t.Helper()
	count, err := strconv.Atoi(strings.TrimSpace(run(d.t, ".", d.psql("-c", "SELECT count(*) FROM orders").Args...)))
	harness.Must(d.t, err)
	return count
}

// addTable creates a table with one row.
func (d *ordersDatabase) addTable(name string) {
	d.t.Helper()
	run(d.t, ".", d.psql("-c", "CREATE TABLE "+name+" (id serial PRIMARY KEY); INSERT INTO "+name+" DEFAULT VALUES").Args...)
}
