package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // these imports register the package formats
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// packages writes the .deb and the .rpm that deploy/package/nfpm.yaml describes. The paths in that file are relative to
// the source directory, and generated files are under build/.
func (r *release) packages(t target, binary string, extras map[string][]byte) error {
	data, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	page, err := compressed(extras["man/balsa.1"])
	if err != nil {
		return err
	}
	changes, err := compressed(r.debianChangelog())
	if err != nil {
		return err
	}
	built := map[string]file{
		"balsa": {data, 0o755}, "man/balsa.1.gz": {page, 0o644}, "changelog.Debian.gz": {changes, 0o644},
	}
	for name, text := range extras {
		built[name] = file{text, 0o644}
	}
	for name, f := range built {
		if err := put(filepath.Join(r.source, "build", filepath.FromSlash(name)), f.data, os.FileMode(f.mode), r.time); err != nil {
			return err
		}
	}
	back, err := os.Getwd()
	if err != nil {
		return err
	}
	if err := os.Chdir(r.source); err != nil { // nfpm resolves paths against the working directory.
		return err
	}
	defer func() { _ = os.Chdir(back) }()
	for _, format := range []string{"deb", "rpm"} {
		// Packaging modifies the configuration, so it is parsed again for each format.
		config, err := nfpm.ParseFileWithEnvMapping("deploy/package/nfpm.yaml", func(name string) string {
			return map[string]string{"VERSION": r.version, "ARCH": t.arch}[name]
		})
		if err != nil {
			return err
		}
		info, err := config.Get(format)
		if err != nil {
			return err
		}
		info.MTime = r.time
		info = nfpm.WithDefaults(info)
		if err := nfpm.PrepareForPackager(info, format); err != nil {
			return err
		}
		packager, err := nfpm.Get(format)
		if err != nil {
			return err
		}
		var b bytes.Buffer
		name := packager.ConventionalFileName(info)
		if err := packager.Package(info, &b); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.out, name), b.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// debianChangelog returns the changelog that Debian's policy requires.
func (r *release) debianChangelog() []byte {
	version := strings.Replace(strings.TrimPrefix(r.version, "v"), "-", "~", 1)
	return fmt.Appendf(nil, "balsa (%s-1) unstable; urgency=medium\n\n  * See CHANGELOG.md in this directory.\n\n"+
		" -- The Balsa authors <balsa-broker@users.noreply.github.com>  %s\n", version, r.time.Format(time.RFC1123Z))
}

// compressed returns a text in the gzip format that packages use.
func compressed(text []byte) ([]byte, error) {
	var b bytes.Buffer
	zw, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := zw.Write(text); err != nil {
		return nil, err
	}
	err = zw.Close()
	return b.Bytes(), err
}
