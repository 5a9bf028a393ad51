package emulate

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

const (
	device      = "far0"
	packetBytes = 65000
	// maxPackets bounds the packets on their way, and those that wait in the kernel. Further packets are lost.
	maxPackets = 10_000
	// ethernetBytes is the size of the packets to which the loss refers.
	ethernetBytes = 1500
)

// Distance delays the TCP and UDP packets from and to chosen ports on loopback. They are routed to a TUN device, into
// which a relay writes them back later. Unlike a proxy, this leaves TCP's own windows in play, and unlike netem it
// needs no kernel module. Its methods may be called concurrently.
type Distance struct {
	relay    *exec.Cmd
	settings settings

	mu    sync.Mutex      // guards ports
	ports map[string]bool // the ports that have rules
}

// NewDistance changes the routes of loopback, so it works only in a process from harness.Isolate. That process can have
// one Distance at a time.
func NewDistance() (*Distance, error) {
	if !harness.Isolated() {
		return nil, fmt.Errorf("%w: the process has no network namespace of its own", ErrUnavailable)
	}
	s, err := newSettings()
	if err != nil {
		return nil, err
	}

	// The device exists as long as its relay.
	tun, err := harness.OpenTUN(device)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	relay, err := startRelay(distanceRelay, tun, s)
	if err != nil {
		return nil, err
	}
	d := &Distance{relay: relay, settings: s, ports: map[string]bool{}}

	// Let the device carry loopback's addresses, and make room for rules before that of the local addresses.
	err = run(
		fmt.Sprintf("ip link set %s mtu %d txqueuelen %d up", device, packetBytes, maxPackets),
		"sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf."+device+".rp_filter=0",
		"sysctl -q net.ipv4.conf."+device+".route_localnet=1 net.ipv4.conf."+device+".accept_local=1",
		// CUBIC is the default of Linux. BBR would keep the window of an earlier distance for ten seconds.
		"ip route add 127.0.0.0/8 dev "+device+" src 127.0.0.1 table 100 congctl cubic",
		"ip rule add pref 200 lookup local",
		"ip rule del pref 0",
	)
	if err != nil {
		d.stopRelay()
		return nil, errors.Join(ErrUnavailable, err)
	}
	return d, nil
}

// Add puts listeners at the distance. It applies to the connections that are opened afterwards. Adding an address again
// has no effect.
func (d *Distance) Add(addresses ...string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, address := range addresses {
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			return err
		}
		if d.ports[port] {
			continue
		}

		// Only packets from local sockets match, so those that return from the device are delivered.
		const rule = "ip rule add pref 100 iif lo %s %s lookup 100"
		if err := run(fmt.Sprintf(rule, "dport", port), fmt.Sprintf(rule, "sport", port)); err != nil {
			return err
		}
		d.ports[port] = true
	}
	return nil
}

// Set sets the added round trip, and the fraction of Ethernet frames that are lost. A larger packet is lost as a whole,
// with the probability that any of its frames would be.
func (d *Distance) Set(roundTrip time.Duration, loss float64) {
	d.settings.delayNanos.Store(int64(roundTrip / 2))
	d.settings.lossBits.Store(math.Float64bits(loss))
}

// Close removes the device, and restores the routes.
func (d *Distance) Close() error {
	d.stopRelay()
	return run("ip rule add pref 0 lookup local", "ip rule flush table 100", "ip rule del pref 200")
}

func (d *Distance) stopRelay() {
	_ = d.relay.Process.Kill()
	_ = d.relay.Wait()
}

func run(commands ...string) error {
	for _, command := range commands {
		words := strings.Fields(command)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
	}
	return nil
}
