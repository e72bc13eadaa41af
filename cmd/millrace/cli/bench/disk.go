package bench

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace/millrace/segstore/vfs"
)

// DiskResult is what appending and syncing costs on this disk.
type DiskResult struct {
	Kind      string  `json:"kind"`
	Size      int     `json:"size_bytes"` // of each append
	Appends   int     `json:"appends"`
	PerSecond float64 `json:"appends_per_second"`
	MBPerSec  float64 `json:"megabytes_per_second"`
	Latency   Latency `json:"append_and_sync_latency"`
}

// Disk appends blocks of size bytes to a new file in dir, and syncs each as a node does.
// It runs for about the given time or until ctx ends. The file is removed.
func Disk(ctx context.Context, dir string, size int, span time.Duration) (result DiskResult, err error) {
	path := filepath.Join(dir, "millrace-bench-disk")
	f, err := vfs.OS{}.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return result, fmt.Errorf("measure the disk: %s already exists, remove it: %w", path, err)
	}
	if err != nil {
		return result, fmt.Errorf("measure the disk: %w", err)
	}
	defer func() {
		err = errors.Join(err, f.Close(), os.Remove(path))
	}()
	block := make([]byte, size)
	latency := newHistogram()
	for i := range block {
		block[i] = byte(i * 7)
	}
	begin := time.Now()
	for time.Since(begin) < span && ctx.Err() == nil {
		start := time.Now()
		if _, err := f.WriteVAt([][]byte{block}, int64(result.Appends)*int64(size)); err != nil {
			return result, err
		}
		if err := f.Datasync(); err != nil {
			return result, err
		}
		record(latency, time.Since(start), 1)
		result.Appends++
	}
	seconds := time.Since(begin).Seconds()
	result.Kind = "disk"
	result.Size = size
	result.Latency = summary(latency)
	result.PerSecond = float64(result.Appends) / seconds
	result.MBPerSec = result.PerSecond * float64(size) / 1e6
	return result, nil
}
