package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The release of HEAD is made twice: in two clones in different folders, the second time with a build cache of its own, in
// another time zone, by another umask. BALSA_DIST=full does it for all targets, otherwise for this machine's.
func TestDist(t *testing.T) {
	wanted := []target{{"linux", runtime.GOARCH}}
	full := os.Getenv("BALSA_DIST") == "full"
	if full {
		wanted = targets
	}
	var names []string
	for _, w := range wanted {
		names = append(names, w.String())
	}
	const version = "v0.0.1-test.1"
	first := dist(t, filepath.Join(t.TempDir(), "a"), version, strings.Join(names, ","))
	if full {
		t.Setenv("GOCACHE", t.TempDir())
	}
	t.Setenv("TZ", "Pacific/Auckland")
	second := dist(t, filepath.Join(t.TempDir(), "another", "folder"), version, strings.Join(names, ","))
	equal(t, first, second)
	t.Run("anonymous", func(t *testing.T) { anonymous(t, first) })
	t.Run("sums", func(t *testing.T) {
		if out, err := command(first, nil, "sha256sum", "--check", "--strict", "SHA256SUMS"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	})
	for _, w := range wanted {
		t.Run(w.String(), func(t *testing.T) {
			archived(t, first, version, w)
			bill(t, filepath.Join(first, "balsa-"+version+"-"+w.String()+".cdx.json"))
		})
	}
	deb := filepath.Join(first, "balsa_0.0.1~test.1-1_"+runtime.GOARCH+".deb")
	t.Run("deb", func(t *testing.T) { unpacked(t, deb) })
	t.Run("install", func(t *testing.T) { installed(t, deb) })
	t.Run("rpm", func(t *testing.T) {
		rpms, err := filepath.Glob(filepath.Join(first, "*.rpm"))
		if err != nil || len(rpms) == 0 {
			t.Fatalf("no rpm: %v", err)
		}
		if _, err := exec.LookPath("rpm"); err != nil {
			t.Skip("rpm is not here: its packages are only compared")
		}
		for _, name := range rpms {
			out, err := command("", nil, "rpm", "--query", "--package", "--list", name)
			for _, want := range []string{"/usr/bin/balsa", "/etc/balsa/balsa.yaml", "/licenses/balsa/NOTICES"} {
				if err != nil || !strings.Contains(string(out), want+"\n") {
					t.Errorf("%s lacks %s: %v\n%s", filepath.Base(name), want, err, out)
				}
			}
		}
	})
}

// The archive of each target holds what belongs there, whatever the binary is.
func TestArchives(t *testing.T) {
	r := &release{version: "v0.0.1", source: filepath.Join("..", "..", ".."), out: t.TempDir()}
	extras := map[string][]byte{"man/balsa.1": nil, "completions/_balsa": nil, "completions/balsa.bash": nil, "completions/balsa.fish": nil}
	for _, w := range targets {
		binary := filepath.Join(t.TempDir(), "balsa")
		if w.os == "windows" {
			binary += ".exe"
		}
		if err := os.WriteFile(binary, []byte(w.String()), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := r.archive(w, binary, extras); err != nil {
			t.Fatal(err)
		}
		t.Run(w.String(), func(t *testing.T) { archived(t, r.out, r.version, w) })
	}
}

// dist clones the repository and makes the release there.
func dist(t *testing.T, clone, version, only string) string {
	t.Helper()
	top, err := git(".", "rev-parse", "--show-toplevel")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := git(".", "clone", "--quiet", "--local", strings.TrimSpace(string(top)), clone); err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(clone, "dist")
	if err := run(version, out, clone, only); err != nil {
		t.Fatal(err)
	}
	return out
}

func equal(t *testing.T, a, b string) {
	t.Helper()
	list := func(dir string) (names []string) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return names
	}
	if x, y := list(a), list(b); !slices.Equal(x, y) {
		t.Fatalf("%q\n%q", x, y)
	}
	for _, name := range list(a) {
		x, err := os.ReadFile(filepath.Join(a, name))
		if err != nil {
			t.Fatal(err)
		}
		y, err := os.ReadFile(filepath.Join(b, name))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(x, y) {
			t.Errorf("%s differs from one build to the next", name)
		}
		t.Logf("%s: %d bytes", name, len(x))
	}
}

// anonymous: no file names the machine, the user or a folder of the build.
func anonymous(t *testing.T, dir string) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	words := []string{host, filepath.Dir(dir), runtime.GOROOT()} // not /tmp itself: every Go program names it
	if home, err := os.UserHomeDir(); err == nil && len(home) > 5 {
		words = append(words, home)
	}
	if user := os.Getenv("USER"); len(user) > 4 {
		words = append(words, user)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	looked := 0
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		// What is packed is looked at unpacked; the compressed bytes themselves hold words by chance only.
		if strings.HasSuffix(e.Name(), ".tar.gz") {
			zr, err := gzip.NewReader(bytes.NewReader(data))
			if err != nil {
				t.Fatal(err)
			}
			if data, err = io.ReadAll(zr); err != nil {
				t.Fatal(err)
			}
		}
		for _, w := range words {
			if len(w) > 3 && bytes.Contains(data, []byte(w)) {
				t.Errorf("%s names %q", e.Name(), w)
			}
		}
		looked++
	}
	if looked < 5 {
		t.Errorf("only %d files", looked)
	}
}

func archived(t *testing.T, dir, version string, w target) {
	root := "balsa-" + version + "-" + w.String()
	want := []string{
		"CHANGELOG.md", "LICENSE", "NOTICES", "README.md", "balsa", "completions/_balsa", "completions/balsa.bash",
		"completions/balsa.fish", "man/balsa.1",
	}
	switch w.os {
	case "windows":
		want[slices.Index(want, "balsa")] = "balsa.exe"
	case "linux":
		want = append(want, "deploy/package/balsa.yaml", "deploy/systemd/balsa.service", "deploy/systemd/secure.conf")
		want = append(want, "deploy/package/postinstall.sh")
		slices.Sort(want)
	}
	var got []string
	if w.os == "windows" {
		zr, err := zip.OpenReader(filepath.Join(dir, root+".zip"))
		if err != nil {
			t.Fatal(err)
		}
		defer zr.Close()
		for _, f := range zr.File {
			got = append(got, strings.TrimPrefix(f.Name, root+"/"))
		}
	} else {
		data, err := os.ReadFile(filepath.Join(dir, root+".tar.gz"))
		if err != nil {
			t.Fatal(err)
		}
		zr, err := gzip.NewReader(bytes.NewReader(data))
		if err != nil {
			t.Fatal(err)
		}
		for tr := tar.NewReader(zr); ; {
			h, err := tr.Next()
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			if h.Uid != 0 || h.Gid != 0 {
				t.Errorf("%s belongs to %d:%d", h.Name, h.Uid, h.Gid)
			}
			got = append(got, strings.TrimPrefix(h.Name, root+"/"))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("holds %q\nwant  %q", got, want)
	}
}

// bill: the bill of materials names what go.mod asks for.
func bill(t *testing.T, name string) {
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	var bom struct {
		BomFormat  string
		Components []struct {
			Name, Version string
			Hashes        []struct{ Alg, Content string }
		}
	}
	if err := json.Unmarshal(data, &bom); err != nil || bom.BomFormat != "CycloneDX" {
		t.Fatalf("%q %v", bom.BomFormat, err)
	}
	notices, err := git(".", "show", "HEAD:NOTICES")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range bom.Components {
		if c.Name != "std" && !bytes.Contains(notices, []byte("\n"+c.Name+" "+c.Version+": ")) {
			t.Errorf("the binary contains %s %s, but NOTICES does not", c.Name, c.Version)
		}
	}
	for _, module := range []string{"std", "github.com/hashicorp/raft", "github.com/twmb/franz-go/pkg/kmsg", "go.etcd.io/bbolt"} {
		i := slices.IndexFunc(bom.Components, func(c struct {
			Name, Version string
			Hashes        []struct{ Alg, Content string }
		},
		) bool {
			return c.Name == module
		})
		if i < 0 || bom.Components[i].Version == "" || module != "std" && len(bom.Components[i].Hashes) != 1 {
			t.Errorf("%s is missing, or has no version or hash", module)
		}
	}
}

// unpacked looks into the package without installing it: its files, the binary, the settings, the unit.
func unpacked(t *testing.T, deb string) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("dpkg-deb is not here")
	}
	root := t.TempDir()
	if _, err := command("", nil, "dpkg-deb", "--extract", deb, root); err != nil {
		t.Fatal(err)
	}
	for name, mode := range map[string]os.FileMode{
		"usr/bin/balsa": 0o755, "usr/lib/systemd/system/balsa.service": 0o644, "usr/lib/sysusers.d/balsa.conf": 0o644,
		"etc/balsa/balsa.yaml": 0o644, "usr/share/man/man1/balsa.1.gz": 0o644, "usr/share/doc/balsa/copyright": 0o644,
		"usr/share/bash-completion/completions/balsa": 0o644, "usr/share/zsh/vendor-completions/_balsa": 0o644,
		"usr/share/fish/vendor_completions.d/balsa.fish": 0o644, "usr/share/doc/balsa/NOTICES": 0o644,
		"usr/share/doc/balsa/changelog.Debian.gz": 0o644, "usr/share/lintian/overrides/balsa": 0o644,
	} {
		if fi, err := os.Stat(filepath.Join(root, name)); err != nil || fi.Mode() != mode {
			t.Errorf("%s: %v %v, want %v", name, fi, err, mode)
		}
	}
	control, err := command("", nil, "dpkg-deb", "--field", deb)
	if err != nil || !strings.Contains(string(control), "Version: 0.0.1~test.1-1\n") {
		t.Errorf("%v\n%s", err, control)
	}
	balsa := filepath.Join(root, "usr/bin/balsa")
	if out, err := command("", nil, balsa, "version"); err != nil || !strings.Contains(string(out), "balsa v0.0.1-test.1 (") {
		t.Errorf("%s %v", out, err)
	}
	settings := filepath.Join(root, "etc/balsa/balsa.yaml")
	if _, err := command("", nil, balsa, "config", "check", "--config-file", settings); err != nil {
		t.Error(err)
	}
	// The settings of one broker of three, which stand there behind #, are sound too.
	text, err := os.ReadFile(settings)
	if err != nil {
		t.Fatal(err)
	}
	_, three, ok := strings.Cut(string(text), "a cluster of three:\n#\n")
	three, _, ok2 := strings.Cut(three, "#\n")
	if !ok || !ok2 {
		t.Fatal("the settings of three are not there")
	}
	of3 := filepath.Join(root, "three.yaml")
	if err := os.WriteFile(of3, []byte("node.id: 1\n"+strings.ReplaceAll(three, "# ", "")), 0o644); err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(root, "secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("secret", 8)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := command("", nil, balsa, "config", "check", "--config-file", of3, "--secure", secret); err != nil {
		t.Error(err)
	}
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Log("systemd-analyze is not here: the unit was not verified")
		return
	}
	unit := filepath.Join(root, "usr/lib/systemd/system/balsa.service")
	text, err = os.ReadFile(unit)
	if err != nil {
		t.Fatal(err)
	}
	// By default systemd gives up after five starts in ten seconds: a few restarts by hand would leave the broker down.
	if section, _, _ := strings.Cut(string(text), "[Service]"); !strings.Contains(section, "\nStartLimitIntervalSec=0\n") {
		t.Error("systemd stops starting a broker that failed some times: StartLimitIntervalSec=0 is missing in [Unit]")
	}
	// Where the package is unpacked, not installed: the binary's path is the only thing that may differ.
	copied := filepath.Join(root, "balsa.service")
	if err := os.WriteFile(copied, bytes.ReplaceAll(text, []byte("/usr/bin/balsa"), []byte(balsa)), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"verify", "--man=no", "--recursive-errors=no", copied},
		{"security", "--offline=yes", "--threshold=20", copied},
	} {
		cmd := exec.Command("systemd-analyze", args...)
		out, err := cmd.CombinedOutput()
		if err != nil || args[0] == "verify" && len(bytes.TrimSpace(out)) > 0 {
			t.Errorf("systemd-analyze %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// installed runs dpkg itself on a copy of this system's files that is thrown away: the user, the folder of the data, a
// broker as that user, without and with encryption and login, removal and purge that leave the data.
func installed(t *testing.T, deb string) {
	if _, err := exec.LookPath("dpkg"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs dpkg and root")
	}
	dir := t.TempDir()
	script := `set -eu
cd "$1"
mount -t tmpfs tmpfs .
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root || exit 77
cp "$2" root/balsa.deb
touch root/dev/urandom
mount --bind /dev/urandom root/dev/urandom
exec 3>&1
chroot root /bin/sh -eu >log 2>&1 <<'IN' || { cat log; exit 1; }
dpkg --install /balsa.deb
getent passwd balsa
test "$(stat -c '%U:%G %a' /var/lib/balsa)" = "balsa:balsa 750"
echo '# mine' >> /etc/balsa/balsa.yaml
# A new installation is closed, and an upgrade keeps its secret.
dropin=/etc/systemd/system/balsa.service.d/secure.conf
test "$(stat -c '%U:%G %a' /etc/balsa/secret)" = "root:balsa 640"
cp /etc/balsa/secret /root/secret
env $(sed -n 's/^Environment=//p' $dropin) setpriv --reuid balsa --regid balsa --clear-groups \
  balsa serve --config-file /etc/balsa/balsa.yaml --kafka-listen SASL_SSL://127.0.0.1:$3 \
  --cluster-listen 127.0.0.1:$4 --gossip-listen 127.0.0.1:$5 --http-listen 127.0.0.1:$6 &
broker=$!
until [ -e /var/lib/balsa/admin/client.properties ]; do kill -0 $broker; sleep 0.2; done
balsa topic create closed --client-config /var/lib/balsa/admin/client.properties
if balsa topic list --brokers 127.0.0.1:$3 --ca-file /var/lib/balsa/admin/ca.crt; then exit 1; fi
kill -TERM $broker
wait $broker
dpkg --install /balsa.deb
cmp /etc/balsa/secret /root/secret
# An open broker stays open in an upgrade, and in a new installation on its data.
find /var/lib/balsa $dropin ! -path /var/lib/balsa -delete
dpkg --install /balsa.deb
test ! -e $dropin
setpriv --reuid balsa --regid balsa --clear-groups balsa serve --config-file /etc/balsa/balsa.yaml --kafka-listen 127.0.0.1:$3 \
  --cluster-listen 127.0.0.1:$4 --gossip-listen 127.0.0.1:$5 --http-listen 127.0.0.1:$6 &
broker=$!
balsa health --http 127.0.0.1:$6 --wait 60s
echo kept | balsa produce kept --brokers 127.0.0.1:$3
kill -TERM $broker
wait $broker
dpkg --purge balsa
dpkg --install /balsa.deb
test ! -e $dropin
echo '# mine' >> /etc/balsa/balsa.yaml
# The secured variant, by the steps and with the environment of its drop-in.
balsa cert create /root/secure --hosts localhost --brokers 127.0.0.1:$3
cd /root/secure
install -d -m 0750 -g balsa /etc/balsa/secure
install -m 0640 -g balsa ca.crt gossip.keys users localhost.pem /etc/balsa/secure/
install -D -m 0644 /usr/share/doc/balsa/secure.conf /etc/systemd/system/balsa.service.d/secure.conf
cd /
env $(sed -n 's/^Environment=//p' /etc/systemd/system/balsa.service.d/secure.conf) \
  setpriv --reuid balsa --regid balsa --clear-groups balsa serve --config-file /etc/balsa/balsa.yaml --kafka-listen SASL_SSL://127.0.0.1:$3 \
  --cluster-listen 127.0.0.1:$4 --gossip-listen 127.0.0.1:$5 --http-listen 127.0.0.1:$6 &
broker=$!
balsa health --http https://127.0.0.1:$6 --ca-file /etc/balsa/secure/ca.crt --wait 60s
test "$(balsa consume kept --client-config /root/secure/client.properties)" = kept
if balsa topic list --brokers 127.0.0.1:$3; then exit 1; fi
kill -TERM $broker
wait $broker
dpkg --install /balsa.deb
grep -q '# mine' /etc/balsa/balsa.yaml
dpkg --remove balsa
test ! -e /usr/bin/balsa
grep -q '# mine' /etc/balsa/balsa.yaml
dpkg --purge balsa
test ! -e /etc/balsa/balsa.yaml
test -n "$(ls /var/lib/balsa)"
# dpkg runs no prerm for a package that was unpacked and not configured, as after an upgrade that stopped at a question.
mkdir -p /run/systemd/system
printf '#!/bin/sh\necho "$@" >>/systemctl.log\n' >/usr/local/bin/systemctl
chmod +x /usr/local/bin/systemctl
dpkg --unpack /balsa.deb
dpkg --purge balsa
grep -q 'disable --now balsa.service' /systemctl.log
IN
`
	ports := freePorts(t, 4)
	for i, p := range ports {
		script = strings.ReplaceAll(script, "$"+string(rune('3'+i)), p)
	}
	out, err := exec.Command("unshare", "--mount", "sh", "-c", script, "sh", dir, deb).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 77 {
		t.Skipf("no overlay can be mounted here: %s", out)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// freePorts are free for TCP, below those that the system gives to outgoing connections and above those of integration/harness.
func freePorts(t *testing.T, n int) (ports []string) {
	t.Helper()
	for port := 32000 + os.Getpid()%700; len(ports) < n; port++ {
		if l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
			_ = l.Close()
			ports = append(ports, strconv.Itoa(port))
		}
	}
	return ports
}
