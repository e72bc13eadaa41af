package segstore

import (
	"errors"
	"fmt"
	"os"

	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// seal writes and syncs the active segment's footer, and then its record in MANIFEST. Only
// then may the next append create a file, so at most one file is unsealed.
func (w *writer) seal() error {
	l := w.log
	s := w.active
	h, err := l.store.handles.acquire(s)
	if err != nil {
		return err
	}
	defer l.store.handles.release(h)
	sealed := l.summary
	if _, err := h.WriteAt(manifest.AppendFooter(nil, &sealed), sealed.Size); err != nil {
		return l.poisonIf(fmt.Errorf("write footer of %s: %w", s.name, err), h.Truncate(sealed.Size))
	}
	if err := w.syncFooter(h, s); err != nil {
		return err
	}
	if err := l.records.append(&manifest.Record{Kind: manifest.KindSealed, Summary: sealed}); err != nil {
		if fatal := l.records.broken; fatal != nil {
			// The record may have reached the disk. Keeping the footer is safe either way.
			return l.poisonIf(err, fatal)
		}
		// No record was written. The segment stays active if the footer can be removed.
		return l.poisonIf(fmt.Errorf("seal %s: %w", s.name, err), h.Truncate(sealed.Size))
	}
	if err := l.state.Apply(&manifest.Record{Kind: manifest.KindSealed, Summary: sealed}); err != nil {
		return l.poisonIf(err, err)
	}
	w.writeIndex(s)
	s.summary.Store(&sealed)
	s.sparse.Store(nil)
	w.active = nil
	w.setSummary(manifest.Summary{})
	l.SaveProgress(nil)
	l.store.candidates.add(candidate{log: l})
	return nil
}

// syncFooter syncs the file, which also makes the tail durable.
func (w *writer) syncFooter(h *handle, s *segment) error {
	l := w.log
	l.mu.Lock()
	tail, run := l.tail, l.run
	l.mu.Unlock()
	err := l.store.syncer.Sync(h.File)
	_, err = l.synced(s, tail, l.summary.Size, run, err)
	return err
}

// writeIndex writes the sparse index beside the segment. It ignores errors, because a reader
// rebuilds a missing index.
func (w *writer) writeIndex(s *segment) {
	if x := s.sparse.Load(); x != nil {
		_ = writeCache(w.log.store.fs, s.indexPath(), segfile.EncodeIndex(w.log.inc, x))
	}
}

// writeCache writes a file that may be lost, so it does not sync. The rename makes partial
// files rare.
func writeCache(fsys vfs.FS, name string, content []byte) error {
	f, err := fsys.OpenFile(name+segfile.TempSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, segfile.FilePerm)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	if err = errors.Join(err, f.Close()); err == nil {
		err = fsys.Rename(name+segfile.TempSuffix, name)
	}
	if err != nil {
		_ = fsys.Remove(name + segfile.TempSuffix)
	}
	return err
}
