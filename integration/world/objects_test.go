//go:build integration

package world

import (
	"bytes"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file reads and damages the object store. Records are unique and not compressed, so the model finds them in
// objects without knowing any format.

// store is an object store in a directory.
type store struct{ dir string }

func (s store) setting() string {
	return "balsa.remote.url=" + (&url.URL{Scheme: "file", Path: s.dir}).String()
}

// files returns the sorted paths of the objects of one kind, such as "topics".
func (s store) files(t *testing.T, kind string) (paths []string) {
	t.Helper()
	roots, err := filepath.Glob(filepath.Join(s.dir, "*", kind))
	testkit.Must(t, err)
	for _, root := range roots {
		testkit.Must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				paths = append(paths, path)
			}
			return unlessVanished(err)
		}))
	}
	return paths
}

// unlessVanished ignores the error for a file that a running broker has just renamed or deleted.
func unlessVanished(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (s store) clone(t *testing.T) store {
	cloned := store{t.TempDir()}
	for _, path := range s.files(t, "*") {
		to := filepath.Join(cloned.dir, strings.TrimPrefix(path, s.dir))
		testkit.Must(t, os.MkdirAll(filepath.Dir(to), 0o755))
		testkit.Must(t, unlessVanished(os.Link(path, to)))
	}
	return cloned
}

func isDeleted(path string) bool {
	_, err := os.Stat(path)
	return err != nil
}

func isTiered(path string) bool { return strings.Contains(filepath.ToSlash(path), "/topics/") }

// objects returns the paths of the tiered objects and of those of backups, oldest first.
func (m *model) objects() []string {
	paths := slices.Concat(m.store.files(m.T, "topics"), m.store.files(m.T, "pieces"), m.store.files(m.T, "backups"))
	slices.SortStableFunc(paths, func(a, b string) int { return m.modified(a).Compare(m.modified(b)) })
	return paths
}

func (m *model) objectsWith(value string) []string {
	return those(m.objects(), func(path string) bool { return m.contains(path)(value) })
}

func (m *model) modified(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil { // An upload has just renamed its temporary file.
		testkit.Must(m.T, unlessVanished(err))
		return time.Now()
	}
	return info.ModTime()
}

// contains returns a function that reports whether an object has a record.
func (m *model) contains(path string) func(value string) bool {
	object, err := os.ReadFile(path)
	testkit.Must(m.T, unlessVanished(err))
	return func(value string) bool { return bytes.Contains(object, []byte(value)) }
}

// lose deletes an object, and notes what may be missing from now on.
func (m *model) lose(path string) {
	m.Step("the store loses %s", strings.TrimPrefix(path, m.store.dir))
	inObject := m.contains(path)
	for _, b := range m.backups {
		if isTiered(path) {
			b.exposed = b.exposed || (b.of.uses(path) && b.topics.hasValue(inObject))
		} else {
			b.exposed = b.exposed || b.of.wrote(path)
		}
	}
	for _, c := range m.existing() {
		if isTiered(path) && c.uses(path) {
			c.excuse(inObject)
		}
	}
	m.harmed = true
	testkit.Must(m.T, unlessVanished(os.Remove(path)))
}
