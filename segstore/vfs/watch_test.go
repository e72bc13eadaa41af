package vfs_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func TestWatch(t *testing.T) {
	write := func(bytes int) func(vfs.FS, vfs.File) error {
		return func(_ vfs.FS, f vfs.File) error { _, err := f.WriteAt(make([]byte, bytes), 0); return err }
	}
	for _, row := range []struct {
		name    string
		hangs   vfstest.Op
		do      func(vfs.FS, vfs.File) error
		waiting time.Duration
		synced  bool
	}{
		{"a write", vfstest.OpWrite, write(1), 5 * time.Second, false},
		{"a gathered write", vfstest.OpWrite, func(_ vfs.FS, f vfs.File) error { _, err := f.WriteVAt([][]byte{{1}, {2}}, 0); return err }, 5 * time.Second, false},
		{"a sync", vfstest.OpSync, func(_ vfs.FS, f vfs.File) error { return f.Datasync() }, 5 * time.Second, true},
		{"a directory's sync", vfstest.OpSyncDir, func(fsys vfs.FS, _ vfs.File) error { return fsys.SyncDir("d") }, 5 * time.Second, false},
		{"a sync of much", vfstest.OpSync, func(fsys vfs.FS, f vfs.File) error {
			_ = write(vfs.WatchBytesPerSecond)(fsys, f)
			return f.Datasync()
		}, 4 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var w vfs.Watch
			faulty, hang := vfstest.NewFaulty(vfstest.NewMem()), make(chan struct{})
			fsys := w.FS(faulty)
			_ = fsys.MkdirAll("d", 0o700)
			f, err := fsys.OpenFile("d/f", os.O_RDWR|os.O_CREATE, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			faulty.Add(vfstest.Rule{Ops: row.hangs, Fault: vfstest.Fault{Hang: hang}})
			ended := make(chan error)
			go func() { ended <- row.do(fsys, f) }()
			<-time.After(5 * time.Second)
			if waiting, synced, _ := w.Read(); waiting != row.waiting || synced {
				t.Errorf("%s hangs: waiting %v, synced %v", row.name, waiting, synced)
			}
			close(hang)
			err = <-ended
			if waiting, synced, fastest := w.Read(); err != nil || waiting != 0 || synced != row.synced || synced && fastest != row.waiting {
				t.Errorf("%s has ended with %v: waiting %v, synced %v in %v", row.name, err, waiting, synced, fastest)
			}
		})
	}
}

// A probe leaves no file behind, and a disk that refuses it counts as one that answers.
func TestProbe(t *testing.T) {
	for _, name := range []string{"d/PROBE", "missing/PROBE"} {
		mem := vfstest.NewMem()
		_ = mem.MkdirAll("d", 0o700)
		p := vfs.Probe{Watch: &vfs.Watch{}, FS: mem, Name: name}
		p.Run()
		_, synced, _ := p.Watch.Read()
		if files, _ := mem.List("d"); !synced || len(files) > 0 {
			t.Errorf("%s: synced %v, files %v", name, synced, files)
		}
		p.Close()
	}
}

func TestWatch_keepsTheDescriptorForSendfile(t *testing.T) {
	file, err := new(vfs.Watch).FS(vfs.OS{}).OpenFile(filepath.Join(t.TempDir(), "segment"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	conn, ok := file.(syscall.Conn)
	if !ok {
		t.Fatal("the file hides its descriptor")
	}
	if _, err := conn.SyscallConn(); err != nil {
		t.Error(err)
	}
}
