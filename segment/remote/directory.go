package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	// maxDirectoryCalls limits the threads that an unresponsive network file system can block.
	maxDirectoryCalls = 64
	copyBufferBytes   = 256 << 10
	// uploadsDirectory holds a cluster's unfinished files. They are listed like objects, so that the sweep deletes the
	// ones that a crash left behind.
	uploadsDirectory = "uploads"
)

// Directory is a Store in a directory that all brokers share. Each object is a file.
//
// A mount point whose file system is not mounted looks like an empty directory. Directory therefore never creates its
// root, and creates the directory of a cluster only for that cluster's marker (safety rule T5).
type Directory struct {
	fs    vfs.FS
	root  string
	slots chan struct{} // one element for each running file operation
}

// NewDirectory returns the store in the directory root. It does not access the file system.
func NewDirectory(fsys vfs.FS, root string) *Directory {
	return &Directory{fs: fsys, root: root, slots: make(chan struct{}, maxDirectoryCalls)}
}

func (d *Directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// run calls f in a new goroutine, because file operations cannot be interrupted. If ctx ends, run returns while f may
// still be running.
func (d *Directory) run(ctx context.Context, f func() error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	select {
	case d.slots <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-d.slots }()
		done <- f()
	}()
	select {
	case err := <-done:
		return classifyFileError(err)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// query is run for an operation that returns something about a file.
func query[T any](ctx context.Context, d *Directory, operation func(string) (T, error), file string) (none T, _ error) {
	var result T // an abandoned operation may still write it
	err := d.run(ctx, func() (err error) {
		result, err = operation(file)
		return err
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

func classifyFileError(err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}

// Put implements Store. It writes and syncs a temporary file, and then renames it.
func (d *Directory) Put(ctx context.Context, name string, body Body) error {
	if err := ValidName(name); err != nil {
		return err
	}
	return d.run(ctx, func() error {
		cluster := ClusterOf(name)
		if err := d.checkRoot(); err != nil {
			return err
		}
		if name != MarkerName(cluster) {
			if _, err := d.fs.Stat(d.path(MarkerName(cluster))); errors.Is(err, fs.ErrNotExist) {
				return ErrNoMarker
			} else if err != nil {
				return err
			}
		}
		temporary := d.path(fmt.Sprintf("%s/%s/%016x", cluster, uploadsDirectory, Random()))
		err := d.write(ctx, temporary, body)
		if err == nil {
			err = d.publish(temporary, name)
		}
		if err != nil {
			_ = d.fs.Remove(temporary) // otherwise the sweep deletes it
		}
		return err
	})
}

func (d *Directory) checkRoot() error {
	_, err := d.fs.Stat(d.root)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the directory %s does not exist", ErrDown, d.root)
	}
	return err
}

func (d *Directory) write(ctx context.Context, file string, body Body) (err error) {
	if err := d.fs.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	f, err := d.fs.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w := bufio.NewWriterSize(io.NewOffsetWriter(f, 0), int(min(body.Size, copyBufferBytes)))
	if _, err := io.CopyN(w, body.Open(), body.Size); err != nil { // a Client's body fails when its call has ended
		return err
	}
	return cmp.Or(w.Flush(), context.Cause(ctx), f.Sync())
}

// publish durably renames a file to an object's name. It syncs every directory up to the root, because another call
// may have created one of them without having synced it yet.
func (d *Directory) publish(temporary, name string) error {
	if err := d.fs.MkdirAll(d.path(path.Dir(name)), 0o700); err != nil {
		return err
	}
	if err := d.fs.Rename(temporary, d.path(name)); err != nil {
		return err
	}
	for name != "." {
		name = path.Dir(name)
		if err := d.fs.SyncDir(d.path(name)); err != nil {
			return err
		}
	}
	return nil
}

// Get implements Store.
func (d *Directory) Get(ctx context.Context, name string, offset int64, p []byte) error {
	if err := ValidName(name); err != nil {
		return err
	}
	buffer := make([]byte, len(p)) // an abandoned read must not write to p
	err := d.run(ctx, func() error {
		f, err := d.fs.OpenFile(d.path(name), os.O_RDONLY, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(d.checkRoot(), ErrNotFound)
		}
		if err != nil {
			return err
		}
		defer f.Close()
		n, err := f.ReadAt(buffer, offset)
		switch {
		case n == len(buffer):
			return nil
		case errors.Is(err, io.EOF):
			return ErrTruncated
		}
		return err
	})
	if err == nil {
		copy(p, buffer)
	}
	return err
}

// List implements Store.
func (d *Directory) List(ctx context.Context, prefix string, visit func(Object) error) error {
	if err := validPrefix(prefix); err != nil {
		return err
	}
	if err := d.run(ctx, d.checkRoot); err != nil {
		return err
	}
	dir, start := path.Split(prefix)
	return d.walk(ctx, dir, start, visit)
}

// Clusters implements ClusterLister.
func (d *Directory) Clusters(ctx context.Context) ([]string, error) {
	entries, err := query(ctx, d, d.fs.ReadDir, d.root)
	var ids []string
	for _, e := range entries {
		if e.IsDir() {
			ids = append(ids, e.Name())
		}
	}
	return ids, err
}

// walk visits the objects below those entries of dir whose names begin with start. dir is empty or ends with a slash.
func (d *Directory) walk(ctx context.Context, dir, start string, visit func(Object) error) error {
	entries, err := query(ctx, d, d.fs.ReadDir, d.path(dir))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		// Entries such as lost+found and .snapshot belong to the file system.
		if !strings.HasPrefix(e.Name(), start) || !validElement(e.Name()) {
			continue
		}
		if e.IsDir() {
			err = d.walk(ctx, dir+e.Name()+"/", "", visit)
		} else {
			err = d.visitFile(ctx, dir+e.Name(), visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Directory) visitFile(ctx context.Context, name string, visit func(Object) error) error {
	info, err := query(ctx, d, d.fs.Stat, d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // deleted since the directory was read
	}
	if err != nil {
		return err
	}
	return visit(Object{Name: name, Size: info.Size(), Modified: info.ModTime()})
}

// Delete implements Store. It also removes the directories of a topic or a day once they are empty. A concurrent
// Put into such a directory can fail, and is retried like any other failed upload.
func (d *Directory) Delete(ctx context.Context, name string) error {
	if err := ValidName(name); err != nil {
		return err
	}
	return d.run(ctx, func() error {
		if err := vfs.Remove(d.fs, d.path(name)); err != nil {
			return err
		}
		for dir := path.Dir(name); strings.Count(dir, "/") >= 2; dir = path.Dir(dir) {
			if notEmpty := d.fs.Remove(d.path(dir)) != nil; notEmpty {
				break
			}
		}
		return nil //nolint:nilerr // a directory that is not empty stays
	})
}

// OnFileSystemOf reports whether the store is known to be a directory on the same file system as a local path.
func (c *Client) OnFileSystemOf(ctx context.Context, local string) bool {
	d, ok := c.store.(*Directory)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeout())
	defer cancel()
	root, rootErr := query(ctx, d, d.fs.Stat, d.root)
	other, err := query(ctx, d, d.fs.Stat, local)
	return rootErr == nil && err == nil && sameDevice(root, other)
}
