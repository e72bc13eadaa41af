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
	s := w.segments.active
	h, err := w.folder.handles.acquire(s)
	if err != nil {
		return err
	}
	defer w.folder.handles.release(h)
	sealed := w.progress.summary
	if _, err := s.appender.Write(h.File, [][]byte{manifest.AppendFooter(nil, &sealed)}, sealed.Size); err != nil {
		return w.progress.poisonIf(fmt.Errorf("write footer of %s: %w", s.name, err), h.Truncate(sealed.Size))
	}
	if err := w.syncFooter(h, s); err != nil {
		return err
	}
	switch unwritten, err := w.segments.tryRecord(&manifest.Record{Kind: manifest.KindSealed, Summary: sealed}); {
	case unwritten: // the segment stays active if the footer can be removed
		return w.progress.poisonIf(fmt.Errorf("seal %s: %w", s.name, err), h.Truncate(sealed.Size))
	case err != nil: // the record may have reached the disk, and keeping the footer is safe either way
		return err
	}
	s.appender = vfs.Appender{} // frees the last page
	w.writeIndex(s)
	w.segments.seal(&sealed)
	w.progress.save(nil)
	w.replan.now()
	return nil
}

// syncFooter syncs the file, which also makes the tail durable.
func (w *writer) syncFooter(h *handle, s *segment) error {
	now := w.progress.status()
	err := w.folder.syncNames()
	if err == nil {
		err = w.folder.syncer.Sync(h.File)
	}
	_, err = w.progress.synced(s, now.tail, w.progress.summary.Size, now.run, err)
	return err
}

// writeIndex writes the sparse index beside the segment. It ignores errors, because a reader
// rebuilds a missing index.
func (w *writer) writeIndex(s *segment) {
	if x := s.sparse.Load(); x != nil {
		_ = writeCache(w.folder.fs, s.indexPath(), segfile.EncodeIndex(w.folder.inc, x))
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
