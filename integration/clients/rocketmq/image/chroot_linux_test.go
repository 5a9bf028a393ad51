package image

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// forwarding is the way in which an engine publishes a port. It decides which source address the broker sees.
type forwarding string

const (
	viaProxy    forwarding = "proxy"    // the gateway, as with docker-proxy
	viaDNAT     forwarding = "DNAT"     // another subnet, as with Docker Desktop
	viaRootless forwarding = "rootless" // the container itself, as with rootless Podman
)

// chroots is an engine that needs only root, iproute2 and iptables. As with Docker Desktop, the host has no route to
// the containers:
//
//	host 192.0.2.1 --- 192.0.2.2 machine, bridge 198.51.100.1 --- containers 198.51.100.N
type chroots struct {
	stage
	forwarding    forwarding
	host, machine *namespace
	volumes       string // the directory with the named volumes
	containers    int
	broker        string // the IP address of the name "balsa"
}

func newChroots(t testing.TB, dir string, f forwarding) *chroots {
	if err := harness.NetworkUnavailable(); err != nil {
		t.Skip(err)
	}
	e := &chroots{
		stage: readStage(t, dir), forwarding: f, volumes: t.TempDir(),
		host: newNamespace(t, 0), machine: newNamespace(t, 0),
	}
	e.machine.shell(t, `ip link add docker0 up type bridge; ip addr add 198.51.100.1/24 dev docker0
		ip link add eth0 up type veth peer name eth0 netns $1; ip addr add 192.0.2.2/24 dev eth0`, e.host.thread)
	e.host.shell(t, `ip link set lo up; ip link set eth0 up; ip addr add 192.0.2.1/24 dev eth0`)
	return e
}

type chroot struct {
	*namespace
	stage
	root, ip, log string
	credential    syscall.Credential
	sockets       map[int]net.Listener
	process       *os.Process
	exited        chan struct{}
}

// create prepares the files and namespaces of a container.
func (e *chroots) create(t testing.TB, o options) *chroot {
	e.containers++
	dir := t.TempDir()
	c := &chroot{
		namespace: newNamespace(t, syscall.CLONE_NEWNS|syscall.CLONE_NEWPID), stage: e.stage,
		root: dir + "/root", log: dir + "/log", ip: fmt.Sprint("198.51.100.", 1+e.containers),
	}
	c.env = slices.Concat(e.env, o.env)

	// All processes of the container end with the first one, even if the test is killed.
	first := exec.Command("cat")
	input := value(first.StdinPipe())(t)
	testkit.Must(t, c.start(first))
	t.Cleanup(func() { input.Close(); first.Wait() })

	e.machine.shell(t, `ip link add veth$1 up master docker0 type veth peer name eth0 netns $2`, e.containers, c.thread)
	c.shell(t, `ip link set lo up; ip link set eth0 up; ip addr add $2/24 dev eth0; ip route add default via 198.51.100.1
		mount --make-rprivate /; install -d "$1/proc" "$1/etc"; mount -t proc proc "$1/proc"
		umask 022; printf '127.0.0.1 localhost\n%s balsa\n' $3 >"$1/etc/hosts"`, c.root, c.ip, cmp.Or(e.broker, c.ip))
	for _, step := range e.copies {
		c.shell(t, `install -d "${2%/*}"; cp -aT "$1" "$2"; chown -R $3 "$2"`, step.from, c.root+step.to, step.owner)
	}
	volumes := map[string]string{e.volume: fmt.Sprintf("%064x", e.containers)} // named as Docker does
	maps.Copy(volumes, o.volumes)
	for _, path := range slices.Sorted(maps.Keys(volumes)) { // a volume inside another comes after it
		c.shell(t, `umask 022; mkdir -p "$2"; [ -e "$1" ] || cp -a "$2" "$1"; mount --bind "$1" "$2"`,
			filepath.Join(e.volumes, volumes[path]), c.root+path)
	}
	if o.tmpfs != "" { // As with runc, it gets the mode of the directory, but not its owner.
		c.shell(t, `mount -t tmpfs -o mode=$(stat -c %a "$1") tmpfs "$1"`, c.root+o.tmpfs)
	}
	c.setUser(t, cmp.Or(o.user, e.user))
	return c
}

// setUser resolves UID[:GID] as Docker does. Only without a GID, the groups come from the image's files.
func (c *chroot) setUser(t testing.TB, user string) {
	if !strings.Contains(user, ":") {
		const script = `NR == FNR && $3 == id { name = $1; printf "%s:%s", id, $4 }
			NR > FNR && $4 == name { printf ":%s", $3 }`
		user = must(t, "awk", "-F:", "-v", "id="+user, script, c.root+"/etc/passwd", c.root+"/etc/group")
	}
	var ids []uint32
	for id := range strings.SplitSeq(user, ":") {
		ids = append(ids, uint32(value(strconv.Atoi(id))(t)))
	}
	c.credential = syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}
}

func (e *chroots) start(t testing.TB, o options) container {
	e.broker = ""
	c := e.create(t, o)
	e.broker = c.ip
	c.sockets = map[int]net.Listener{}
	for port, hostPort := range o.ports {
		c.sockets[port] = e.publish(t, c, port, hostPort)
	}
	c.run(t, o.args)
	return c
}

func (e *chroots) publish(t testing.TB, c *chroot, port, hostPort int) net.Listener {
	listen := func() (net.Listener, error) { return net.Listen("tcp", fmt.Sprint("127.0.0.1:", hostPort)) }
	socket, to := value(within(e.host, listen))(t), fmt.Sprint(c.ip, ":", port)
	switch e.forwarding {
	case viaProxy:
		go e.machine.forward(socket, to)
	case viaRootless:
		go c.forward(socket, to)
	case viaDNAT:
		e.machine.shell(t, `echo 1 >/proc/sys/net/ipv4/ip_forward
			iptables -w -t nat -I PREROUTING -i eth0 -p tcp --dport $1 -j DNAT --to-destination $2`, port, to)
		go e.host.forward(socket, fmt.Sprint("192.0.2.2:", port))
	}
	return socket
}

func (e *chroots) onHost(t testing.TB, targets ...string) error {
	_, err := e.host.output(clientProcess(t, targets))
	return err
}

func (e *chroots) asNeighbour(t testing.TB, targets ...string) error {
	c := e.create(t, options{user: "0:0"})
	must(t, "cp", staticSelf(t), c.root+"/test")
	_, err := c.exec(append([]string{"/test", clientCommand}, targets...)...)
	return err
}

// run starts the entry point.
func (c *chroot) run(t testing.TB, args []string) {
	if args == nil {
		args = c.cmd
	}
	cmd, log := c.command(slices.Concat(c.entrypoint, args)), value(os.Create(c.log))(t)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	testkit.Must(t, c.start(cmd))
	c.process, c.exited = cmd.Process, make(chan struct{})
	go func() { cmd.Wait(); close(c.exited) }()
	t.Cleanup(c.remove)
}

func (c *chroot) command(args []string) *exec.Cmd {
	return &exec.Cmd{
		Path: c.lookPath(args[0]), Args: args, Env: c.env, Dir: "/",
		SysProcAttr: &syscall.SysProcAttr{Chroot: c.root, Credential: &c.credential},
	}
}

// lookPath finds a program in the image's PATH, or returns "".
func (c *chroot) lookPath(program string) string {
	if filepath.IsAbs(program) {
		return program
	}
	for _, variable := range c.env {
		list, isPath := strings.CutPrefix(variable, "PATH=")
		for _, dir := range filepath.SplitList(list) {
			if _, err := os.Stat(filepath.Join(c.root, dir, program)); isPath && err == nil {
				return filepath.Join(dir, program)
			}
		}
	}
	return ""
}

func (c *chroot) exec(args ...string) (string, error) { return c.output(c.command(args)) }

func (c *chroot) published(port int) string { return c.sockets[port].Addr().String() }

func (c *chroot) health() error {
	_, err := c.exec(c.healthCheck...)
	return err
}

func (c *chroot) running() bool {
	select {
	case <-c.exited:
		return false
	default:
		return true
	}
}

func (c *chroot) logs() string {
	text, _ := os.ReadFile(c.log)
	return string(text)
}

func (c *chroot) remove() {
	c.process.Kill()
	<-c.exited
	for _, socket := range c.sockets {
		socket.Close()
	}
}
