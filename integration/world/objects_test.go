//go:build integration

package world

import (
	"bytes"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file reads and damages the object store. Records are unique and not compressed, so the model finds them in
// objects without knowing any format.

// store is an object store in a directory.
type store struct{ dir string }

func (s store) setting() string {
	return "balsa.remote.url=" + (&url.URL{Scheme: "file", Path: s.dir}).String()
}

func (s store) clone(t *testing.T) store {
	cloned := store{t.TempDir()}
	for _, path := range harness.StoreFiles(t, s.dir, "*") {
		to := filepath.Join(cloned.dir, strings.TrimPrefix(path, s.dir))
		testkit.Must(t, os.MkdirAll(filepath.Dir(to), 0o755))
		testkit.Must(t, harness.UnlessVanished(os.Link(path, to)))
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
	var paths []string
	for _, kind := range []string{"topics", "pieces", "backups"} {
		paths = append(paths, harness.StoreFiles(m.T, m.store.dir, kind)...)
	}
	slices.SortStableFunc(paths, func(a, b string) int { return m.modified(a).Compare(m.modified(b)) })
	return paths
}

func (m *model) objectsWith(value string) []string {
	return those(m.objects(), func(path string) bool { return m.contains(path)(value) })
}

func (m *model) modified(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil { // An upload has just renamed its temporary file.
		testkit.Must(m.T, harness.UnlessVanished(err))
		return time.Now()
	}
	return info.ModTime()
}

// contains returns a function that reports whether an object has a record.
func (m *model) contains(path string) func(value string) bool {
	object, err := os.ReadFile(path)
	testkit.Must(m.T, harness.UnlessVanished(err))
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
	testkit.Must(m.T, harness.UnlessVanished(os.Remove(path)))
}
