package objects

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// folder keeps each object in a file. It never creates its root, because a missing root may be a disk that is not mounted.
type folder struct {
	root    string
	calls   chan struct{} // one for each call of the file system that runs
	tidy    sync.Once
	indexes indexes
}

const (
	// uploadsDir holds files until they are complete. No list shows it.
	uploadsDir = ".uploads"
	// uploadLife is the age at which a file in uploadsDir counts as left by a crash.
	uploadLife = 24 * time.Hour
	// callsMax bounds the threads that a hanging disk can hold.
	callsMax = 64
	// readBytes are read from a file in one call.
	readBytes = 256 << 10
)

func newFolder(root string) *folder {
	return &folder{root: root, calls: make(chan struct{}, callsMax), indexes: indexes{byDir: map[string]*index{}}}
}

// detach runs a call of the file system, and gives it up if it hangs, as a network disk can.
func detach[T any](ctx context.Context, f *folder, bytes int, call func() (T, error)) (none T, _ error) {
	if ctx.Err() != nil {
		return none, context.Cause(ctx)
	}
	ctx, cancel := withRequestTimeout(ctx, bytes)
	defer cancel()
	select {
	case f.calls <- struct{}{}:
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
	var result T
	done := make(chan error, 1)
	go func() {
		defer func() { <-f.calls }()
		var err error
		result, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w; all users of the folder must be in its group, and that group needs the rights of chmod -R g+rwX", err)
		}
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

func (f *folder) path(key string) (string, error) {
	if first, _, _ := strings.Cut(key, "/"); !fs.ValidPath(key) || key == "." || first == uploadsDir {
		return "", permanent{errors.New("a folder can't hold this key")}
	}
	return filepath.Join(f.root, key), nil
}

// absent explains an error that says that a file does not exist.
func (f *folder) absent(err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(f.root); err != nil {
		return permanent{fmt.Errorf("the folder %s does not exist; create or mount it", f.root)}
	}
	return ErrNotFound
}

func (f *folder) Put(ctx context.Context, key string, data []byte) error {
	_, err := detach(ctx, f, len(data), func() (any, error) { return nil, f.write(key, bytes.NewReader(data)) })
	return err
}

func (f *folder) Copy(ctx context.Context, from, to string) error {
	name, err := f.path(from)
	if err != nil {
		return err
	}
	_, err = detach(ctx, f, 0, func() (any, error) {
		file, err := os.Open(name)
		if err != nil {
			return nil, f.absent(err)
		}
		defer file.Close()
		return nil, f.write(to, file)
	})
	return err
}

// write syncs a new file, renames it, and syncs the folders up to the root.
func (f *folder) write(key string, content io.Reader) error {
	name, err := f.path(key)
	if err != nil {
		return err
	}
	if err := f.makeDirs(uploadsDir); err != nil {
		return err
	}
	f.tidy.Do(f.removeLeftovers)
	file, err := os.CreateTemp(filepath.Join(f.root, uploadsDir), "")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name()) //nolint:errcheck // it is gone after the rename
	f.share(file.Name(), 0o660)
	_, err = io.Copy(file, content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := f.makeDirs(path.Dir(key)); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), name); err != nil {
		return err
	}
	// Another writer may have made a folder on the way, and not synced it yet.
	for dir := key; dir != "."; {
		dir = path.Dir(dir)
		if err := syncDir(filepath.Join(f.root, dir)); err != nil {
			return err
		}
	}
	return nil
}

func (f *folder) makeDirs(dir string) error {
	name := f.root
	for part := range strings.SplitSeq(dir, "/") {
		name = filepath.Join(name, part)
		if part == "." {
			continue
		}
		if err := os.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return f.absent(err)
		}
		f.share(name, 0o770)
	}
	return nil
}

func syncDir(name string) error {
	dir, err := os.Open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Sync(); !errors.Is(err, syscall.EINVAL) { // SMB can't sync a folder, and its server needs no such call
		return err
	}
	return nil
}

func (f *folder) removeLeftovers() {
	entries, _ := os.ReadDir(filepath.Join(f.root, uploadsDir))
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > uploadLife {
			_ = os.Remove(filepath.Join(f.root, uploadsDir, e.Name())) // the next start tries again
		}
	}
}

func (f *folder) Delete(ctx context.Context, key string) error {
	name, err := f.path(key)
	if err != nil {
		return err
	}
	_, err = detach(ctx, f, 0, func() (any, error) {
		if err := f.absent(os.Remove(name)); err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		if strings.Contains(key, "/") {
			_ = syscall.Rmdir(filepath.Dir(name)) // it fails unless the folder is empty
		}
		return nil, nil
	})
	return err
}

func (f *folder) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	name, err := f.path(key)
	if err != nil {
		return nil, err
	}
	r := &fileReader{ctx: ctx, folder: f, name: name, at: from, left: length}
	if length == ToEnd {
		r.left = math.MaxInt64
	}
	return r, r.fill()
}

// fileReader holds no descriptor between reads, so a call that hangs leaves nothing to close.
type fileReader struct {
	ctx      context.Context
	folder   *folder
	name     string
	at, left int64
	buffered []byte
}

func (r *fileReader) fill() (err error) {
	at := r.at
	wanted := min(r.left, readBytes)
	r.buffered, err = detach(r.ctx, r.folder, 0, func() ([]byte, error) {
		file, err := os.Open(r.name)
		if err != nil {
			return nil, r.folder.absent(err)
		}
		defer file.Close()
		b := make([]byte, wanted)
		n, err := file.ReadAt(b, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		return b[:n], nil
	})
	r.at += int64(len(r.buffered))
	r.left -= int64(len(r.buffered))
	if err == nil && int64(len(r.buffered)) < wanted {
		r.left = 0
	}
	return err
}

func (r *fileReader) Read(p []byte) (int, error) {
	if len(r.buffered) == 0 && r.left > 0 {
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	if len(r.buffered) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.buffered)
	r.buffered = r.buffered[n:]
	return n, nil
}

func (*fileReader) Close() error { return nil }
