package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// file is an entry of an archive.
type file struct {
	data []byte
	mode int64 // 0o755 or 0o644
}

// archive writes balsa-VERSION-OS-ARCH.tar.gz, or .zip for Windows.
func (r *release) archive(t target, binary string, extras map[string][]byte) error {
	data, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	files := map[string]file{filepath.Base(binary): {data, 0o755}}
	for name, text := range extras {
		files[name] = file{text, 0o644}
	}
	for _, name := range []string{"README.md", "LICENSE", "NOTICES", "CHANGELOG.md"} {
		if files[name], err = r.sourceFile(name); err != nil {
			return err
		}
	}
	if t.os == "linux" {
		for _, name := range []string{
			"deploy/package/balsa.yaml", "deploy/package/postinstall.sh",
			"deploy/systemd/balsa.service", "deploy/systemd/secure.conf",
		} {
			if files[name], err = r.sourceFile(name); err != nil {
				return err
			}
		}
	}
	root := fmt.Sprintf("balsa-%s-%s", r.version, t)
	write, suffix := writeTar, ".tar.gz"
	if t.os == "windows" {
		write, suffix = writeZip, ".zip"
	}
	var b bytes.Buffer
	if err := write(&b, root, files, r.time); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.out, root+suffix), b.Bytes(), 0o644)
}

func (r *release) sourceFile(name string) (file, error) {
	data, err := os.ReadFile(filepath.Join(r.source, filepath.FromSlash(name)))
	return file{data, 0o644}, err
}

// writeTar writes a tar archive with the files under the directory root. The entries are sorted by name, are owned by
// the superuser, and all have the given modification time.
func writeTar(w io.Writer, root string, files map[string]file, at time.Time) error {
	zw, err := gzip.NewWriterLevel(w, gzip.BestCompression)
	if err != nil {
		return err
	}
	tw := tar.NewWriter(zw)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f := files[name]
		h := &tar.Header{
			Name: path.Join(root, name), Mode: f.mode, Size: int64(len(f.data)), ModTime: at, Format: tar.FormatUSTAR,
			Typeflag: tar.TypeReg, Uname: "root", Gname: "root",
		}
		if err := tw.WriteHeader(h); err != nil {
			return err
		}
		if _, err := tw.Write(f.data); err != nil {
			return err
		}
	}
	return errors.Join(tw.Close(), zw.Close())
}

func writeZip(w io.Writer, root string, files map[string]file, at time.Time) error {
	zw := zip.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f := files[name]
		h := &zip.FileHeader{Name: path.Join(root, name), Method: zip.Deflate, Modified: at}
		h.SetMode(os.FileMode(f.mode))
		fw, err := zw.CreateHeader(h)
		if err != nil {
			return err
		}
		if _, err := fw.Write(f.data); err != nil {
			return err
		}
	}
	return zw.Close()
}

// unpack writes the files of git's archive below dir, with modes and times that do not depend on the machine.
func unpack(tarball []byte, dir string, at time.Time) error {
	for tr := tar.NewReader(bytes.NewReader(tarball)); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		if !filepath.IsLocal(h.Name) {
			return fmt.Errorf("%q is outside of the source", h.Name)
		}
		name := filepath.Join(dir, filepath.FromSlash(h.Name))
		data, err := io.ReadAll(tr)
		if err != nil {
			return err
		}
		mode := os.FileMode(0o644)
		if h.Mode&0o100 != 0 {
			mode = 0o755
		}
		if err := put(name, data, mode, at); err != nil {
			return err
		}
	}
}

func put(name string, data []byte, mode os.FileMode, at time.Time) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(name, data, mode); err != nil {
		return err
	}
	return errors.Join(os.Chmod(name, mode), os.Chtimes(name, at, at)) // independent of the umask
}

// sums writes SHA256SUMS for all files in the output directory, in the format of sha256sum --check.
func (r *release) sums() error {
	entries, err := os.ReadDir(r.out) // sorted by name
	if err != nil {
		return err
	}
	var b strings.Builder
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(r.out, e.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "%x  %s\n", sha256.Sum256(data), e.Name())
	}
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), []byte(b.String()), 0o644)
}
