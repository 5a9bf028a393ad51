package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Faults are the faults that a broker built by BuildFaulty injects into its syncs, clock readings and memory. The
// broker rereads them every 5 ms.
type Faults struct {
	// SyncDelay is added to every fdatasync, fsync and syncfs, for segments, votes, metadata and directories.
	SyncDelay time.Duration
	// SyncHangs blocks all syncs until it is cleared.
	SyncHangs bool
	// SyncFails makes syncs fail with EIO for files whose path contains this text. If it is empty, no sync fails.
	SyncFails string
	// ClockOffset is added to the wall clock that retention, producer expiry, groups and transactions use.
	ClockOffset time.Duration
	// HiddenBytes is the size up to which clients' writes fill a buffer that the memory budget does not know, by at
	// most 32 MiB a second. With 0, the buffer is freed.
	HiddenBytes int
}

// faultyEnv is the environment variable with the path from which a broker built by BuildFaulty reads its faults.
const faultyEnv = "FAULTY_CONTROL"

func (n *Node) faultsFile() string { return n.Dir + ".faults" }

// SetFaults sets the broker's faults, which persist across restarts. The zero value ends all faults. Options.Binary
// must come from BuildFaulty.
func (n *Node) SetFaults(f Faults) error {
	b, err := json.Marshal(f)
	if err != nil {
		return err
	}
	tmp := n.faultsFile() + ".new"
	if err := os.WriteFile(tmp, b, 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, n.faultsFile())
}

// faultySource is the source of a package that BuildFaulty adds to the build. The package cannot be internal, because
// the patched bbolt imports it too.
const faultySource = `// Package faulty disturbs syncs and the clock, and hides memory.
package faulty

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

type faults struct {
	SyncDelay   time.Duration
	SyncHangs   bool
	SyncFails   string
	ClockOffset time.Duration
	HiddenBytes int

	read time.Time
}

var lastFaults atomic.Pointer[faults]

func readFaults() (f faults) {
	if f := lastFaults.Load(); f != nil && time.Since(f.read) < 5*time.Millisecond {
		return *f
	}
	f.read = time.Now()
	defer func() { lastFaults.Store(&f) }()
	if b, err := os.ReadFile(os.Getenv("` + faultyEnv + `")); err == nil {
		_ = json.Unmarshal(b, &f)
	}
	return f
}

// Sync comes before each sync of the file or folder of that name.
func Sync(name string) error {
	f := readFaults()
	for ; f.SyncHangs; f = readFaults() {
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(f.SyncDelay)
	if f.SyncFails != "" && strings.Contains(name, f.SyncFails) {
		return &os.PathError{Op: "fdatasync", Path: name, Err: syscall.EIO}
	}
	return nil
}

var written atomic.Int64

// Write comes before each write of a client.
func Write(size int) { written.Add(int64(size)) }

func init() { go hideMemory() }

func hideMemory() {
	const piece = 1 << 20
	var hidden [][]byte
	for range time.Tick(time.Second / 32) {
		f := readFaults()
		if len(hidden)*piece > f.HiddenBytes {
			hidden = nil
		}
		if n := written.Load(); n >= piece && (len(hidden)+1)*piece <= f.HiddenBytes {
			written.Store(min(n-piece, piece))
			hidden = append(hidden, bytes.Repeat([]byte{1}, piece))
		}
	}
}

// Now is a wall clock that is off.
func Now() time.Time {
	if off := readFaults().ClockOffset; off != 0 {
		return time.Now().Add(off).Round(0)
	}
	return time.Now()
}
`

// patch replaces a text that must occur exactly once in a file.
type patch struct{ file, old, new string }

// disturbed returns two patches for a file: one imports the package in faultySource, and the other replaces old with
// new.
func disturbed(file, old, new string) []patch {
	return []patch{{file, "import (\n", "import (\n\t\"github.com/balsa-broker/balsa/faulty\"\n"}, {file, old, new}}
}

var faultyPatches = slices.Concat(
	disturbed("internal/vfs/os_linux.go", `return control(f, "fdatasync", unix.Fdatasync)`,
		"if err := faulty.Sync(f.Name()); err != nil {\n\t\treturn err\n\t}\n\treturn control(f, \"fdatasync\", unix.Fdatasync)"),
	disturbed("internal/vfs/dir_unix.go", "\terr = d.Sync()\n",
		"\tif err = faulty.Sync(name); err == nil {\n\t\terr = d.Sync()\n\t}\n"),
	disturbed("internal/vfs/syncall_linux.go", `return control(w.f, "syncfs", unix.Syncfs)`,
		"if err := faulty.Sync(w.f.Name()); err != nil {\n\t\treturn err\n\t}\n\treturn control(w.f, \"syncfs\", unix.Syncfs)"),
	disturbed("cluster/options.go", "o.Now = time.Now\n", "o.Now = faulty.Now\n"),
	disturbed("server/kafka/server.go", "o.Now = time.Now\n", "o.Now = faulty.Now\n"),
	disturbed("service/coordinator/group/coordinator.go", "o.Now = time.Now\n", "o.Now = faulty.Now\n"),
	disturbed("service/coordinator/txn/coordinator.go", "o.Now = time.Now\n", "o.Now = faulty.Now\n"),
	disturbed("service/gateway/admission.go", "size int) error {\n", "size int) error {\n\tfaulty.Write(size)\n"),
	// bbolt stores the votes and the metadata log.
	disturbed("bbolt/bolt_linux.go", `return syscall.Fdatasync(int(db.file.Fd()))`,
		"if err := faulty.Sync(db.path); err != nil {\n\t\treturn err\n\t}\n\treturn syscall.Fdatasync(int(db.file.Fd()))"),
)

// BuildFaulty builds a balsa binary in dir into which SetFaults can inject Faults. The rest of the code is unchanged.
func BuildFaulty(dir string) (string, error) {
	return buildPatched(dir, "balsa-faulty", faultyPatches, map[string]string{"faulty/faulty.go": faultySource})
}

// BuildWithoutSyncs builds the binary with a file system whose Sync does nothing.
func BuildWithoutSyncs(dir string) (string, error) {
	return buildPatched(dir, "balsa-without-syncs", []patch{
		{"internal/vfs/os_linux.go", `return control(f, "fdatasync", unix.Fdatasync)`, "return nil"},
	}, nil)
}

// buildPatched builds the binary from a temporary copy of this module and of bbolt, with patched and added source
// files.
func buildPatched(dir, name string, patches []patch, added map[string]string) (string, error) {
	source := filepath.Join(dir, name+"-source")
	defer func() { _ = os.RemoveAll(source) }()
	module := ""
	for _, m := range []struct{ path, to string }{{"github.com/balsa-broker/balsa", source}, {"go.etcd.io/bbolt", filepath.Join(source, "bbolt")}} {
		list := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", m.path)
		list.Dir = module // Use the version in Balsa's go.mod, even if the caller is another module.
		out, err := list.Output()
		if err != nil {
			return "", fmt.Errorf("find %s: %w", m.path, err)
		}
		if module == "" {
			module = strings.TrimSpace(string(out))
		}
		if err := copySources(strings.TrimSpace(string(out)), m.to); err != nil {
			return "", err
		}
	}
	for _, p := range patches {
		file := filepath.Join(source, p.file)
		b, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		if strings.Count(string(b), p.old) != 1 {
			return "", fmt.Errorf("%s is not as this build knows it: %q", p.file, p.old)
		}
		if err := os.WriteFile(file, []byte(strings.Replace(string(b), p.old, p.new, 1)), 0o644); err != nil {
			return "", err
		}
	}
	for file, text := range added {
		file = filepath.Join(source, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			return "", err
		}
	}
	bin := filepath.Join(dir, name)
	for _, args := range [][]string{
		{"mod", "edit", "-replace", "go.etcd.io/bbolt=./bbolt"},
		{"build", "-mod=mod", "-trimpath", "-buildvcs=false", "-o", bin, "."},
	} {
		cmd := exec.Command("go", args...)
		cmd.Dir = source
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: go %s: %w\n%s", name, strings.Join(args, " "), err, out)
		}
	}
	return bin, nil
}

// copySources copies a module without its tests, documents and binaries.
func copySources(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			if path != from && (strings.HasPrefix(name, ".") || name == "bin" || name == "tools" || name == "integration") {
				return fs.SkipDir
			}
			rel, err := filepath.Rel(from, path)
			if err != nil {
				return err
			}
			return os.MkdirAll(filepath.Join(to, rel), 0o755)
		}
		if !d.Type().IsRegular() || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, rel), b, 0o644)
	})
}
