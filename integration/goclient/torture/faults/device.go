//go:build linux

package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The ioctls of a file system.
const (
	freeze   = 0xc0045877 // FIFREEZE: writes block
	thaw     = 0xc0045878 // FITHAW
	shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN: all I/O fails

	// noLogFlush makes shutdown write neither data nor the journal. The other ioctls ignore it.
	noLogFlush = 2
)

// diskBytes is the size of an image, which is a sparse file.
const diskBytes = 4 << 30

// disk is an ext4 image on a loop device. The kernel frees the mount and the device when the run's
// mount namespace ends.
type disk struct{ dir, image string }

func (d *disk) create(bytes int64) error {
	if err := run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", d.image, fmt.Sprint(bytes>>10, "k")); err != nil {
		return err
	}
	return d.mount()
}

func (d *disk) mount() error { return run("mount", "-o", "loop,noinit_itable", d.image, d.dir) }

// remount tries twice, because a child of this process holds our open files until its exec.
func (d *disk) remount() error {
	if run("umount", d.dir) != nil {
		time.Sleep(time.Second)
		if err := run("umount", d.dir); err != nil {
			return err
		}
	}
	return d.mount()
}

// open opens the disk's folder, but only if it lies on the loop device of the disk's own image.
// Anywhere else, a fault would stop or fill a file system of the host.
func (d *disk) open() (*os.File, error) {
	dir, err := os.Open(d.dir)
	if err != nil {
		return nil, err
	}
	var stat unix.Stat_t
	if unix.Fstat(int(dir.Fd()), &stat) == nil {
		backing, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
		if err == nil && strings.TrimSpace(string(backing)) == d.image {
			return dir, nil
		}
	}
	return nil, errors.Join(fmt.Errorf("%s is not on the loop device of %s", d.dir, d.image), dir.Close())
}

// control sends an ioctl through the descriptor that open has checked.
func (d *disk) control(request uint) error {
	dir, err := d.open()
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("ioctl", unix.IoctlSetPointerInt(int(dir.Fd()), request, noLogFlush))
}

func (d *disk) ballast() string { return filepath.Join(d.dir, "ballast") }

// fill gives all free blocks to the ballast file.
func (d *disk) fill() error {
	dir, err := d.open()
	if err != nil {
		return err
	}
	defer dir.Close()
	file, err := os.Create(d.ballast())
	if err != nil {
		return err
	}
	defer file.Close()
	// The call must fail, but ext4 keeps the blocks that it has allocated until then.
	if err := unix.Fallocate(int(file.Fd()), 0, 0, diskBytes); !errors.Is(err, unix.ENOSPC) {
		return os.NewSyscallError("fallocate", err)
	}
	return nil
}

func run(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}
