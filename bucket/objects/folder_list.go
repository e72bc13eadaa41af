package objects

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
)

const (
	// lostAndFound belongs to the file system, and only root may read it. No list shows it.
	lostAndFound = "lost+found"
	// readEntries are read from a directory in one call, so that only a disk without progress times out.
	readEntries = 4096
)

func (f *folder) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		n := 0
		dir := prefix[:strings.LastIndex(prefix, "/")+1]
		if dir != "" && !fs.ValidPath(strings.TrimSuffix(dir, "/")) {
			yield(Object{}, permanent{errors.New("a folder can't hold this prefix")})
			return
		}
		w := walk{ctx: ctx, folder: f, prefix: prefix, after: after, yield: func(o Object, err error) bool {
			n++
			return yield(o, err) && err == nil && n != limit
		}}
		if settled, ok := ctx.Value(settledKey{}).(Settled); ok {
			w.indexed(dir, settled)
		} else {
			w.directory(dir)
		}
	}
}

// walk is one list of a folder. The key of a directory is empty or ends with a slash. The methods return
// false once yield has.
type walk struct {
	ctx           context.Context
	folder        *folder
	prefix, after string
	yield         func(Object, error) bool
}

// reached reports whether an entry lies after the list's start, or is a directory that holds that start.
func (w *walk) reached(key string) bool {
	holdsStart := strings.HasSuffix(key, "/") && strings.HasPrefix(w.after, key)
	return key > w.after || holdsStart
}

func (w *walk) directory(dir string) bool {
	names, err := w.folder.namesIn(w.ctx, dir, func(key string) bool { return strings.HasPrefix(key, w.prefix) && w.reached(key) })
	if err != nil {
		return w.yield(Object{}, err)
	}
	return !slices.ContainsFunc(names, func(name string) bool { return !w.entry(dir + name) })
}

// indexed lists a directory from its index. It reads the directory again only when it passes the keys that
// were settled at the last reading, and more have settled since.
func (w *walk) indexed(dir string, settled Settled) {
	read := func(ctx context.Context) ([]string, error) { return w.folder.namesIn(ctx, dir, nil) }
	var outdated *index
	for last := ""; ; {
		i, err := w.folder.indexes.get(w.ctx, dir, settled, outdated, read)
		if err != nil {
			w.yield(Object{}, err)
			return
		}
		current := i.Through >= settled.Through
		from := sort.Search(len(i.names), func(k int) bool { return i.names[k] > last && w.reached(dir+i.names[k]) })
		for _, name := range i.names[from:] {
			if !current && name > i.Through {
				break
			}
			if strings.HasPrefix(dir+name, w.prefix) && !w.entry(dir+name) {
				return
			}
			last = name
		}
		if current {
			return
		}
		outdated = i
	}
}

func (w *walk) entry(key string) bool {
	if strings.HasSuffix(key, "/") {
		return w.directory(key)
	}
	f := w.folder
	size, err := detach(w.ctx, f, 0, func() (int64, error) {
		info, err := os.Stat(filepath.Join(f.root, key))
		if err != nil {
			return 0, f.absent(err)
		}
		return info.Size(), nil
	})
	return errors.Is(err, ErrNotFound) || w.yield(Object{Key: key, Size: size}, err)
}

// namesIn returns the sorted names in a directory whose keys are wanted, or all if wanted is nil. The names
// of directories end with a slash.
func (f *folder) namesIn(ctx context.Context, dir string, wanted func(key string) bool) (names []string, _ error) {
	file, err := detach(ctx, f, 0, func() (*os.File, error) {
		file, err := os.Open(filepath.Join(f.root, dir))
		return file, f.absent(err)
	})
	if err == nil {
		defer func() { go file.Close() }() // it may hang with the disk
	}
	for err == nil {
		var entries []fs.DirEntry
		entries, err = detach(ctx, f, 0, func() ([]fs.DirEntry, error) {
			entries, err := file.ReadDir(readEntries)
			return entries, f.absent(err)
		})
		for _, e := range entries {
			name := e.Name()
			if hidden := name == uploadsDir || name == lostAndFound; hidden && dir == "" {
				continue
			}
			if e.IsDir() {
				name += "/"
			}
			if wanted == nil || wanted(dir+name) {
				names = append(names, name)
			}
		}
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	slices.Sort(names)
	return names, nil
}
