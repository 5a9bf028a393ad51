package harness

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	tunDevice = "/dev/net/tun"
	// maxDelayedPackets bounds the packets on a slow link. The kernel drops further ones, as a router would.
	maxDelayedPackets = 20_000
)

// SlowLinksUnavailable returns the reason why SlowLinks cannot be used on a Network here, or nil if it can.
func SlowLinksUnavailable() error {
	f, err := os.OpenFile(tunDevice, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return f.Close()
}

// SlowLinks adds a fixed delay to the round trips between one broker and the others. Clients are not affected. Unlike
// Delay, it needs no netem: the broker's packets are routed to a TUN device, from which this process forwards them.
func (n *Network) SlowLinks(a int, delay time.Duration) (undo func() error, err error) {
	name := fmt.Sprintf("blst%d-%d", n.id, a)
	tun, err := OpenTUN(name)
	if err != nil {
		return nil, err
	}
	out, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return nil, errors.Join(err, tun.Close())
	}
	commands := []string{
		fmt.Sprintf("ip link set %s netns %s", name, n.ns(a)),
		fmt.Sprintf("ip -n %s link set %s up", n.ns(a), name),
		// The responses arrive on another device than the requests leave on.
		fmt.Sprintf("ip netns exec %s sysctl -q net.ipv4.conf.eth0.rp_filter=2", n.ns(a)),
	}
	var others [][4]byte
	n.mu.Lock()
	for node, host := range n.hosts {
		if node != a {
			others = append(others, netip.MustParseAddr(host).As4())
			commands = append(commands,
				fmt.Sprintf("ip -n %s route add %s dev %s src %s", n.ns(a), host, name, n.ip(a)))
		}
	}
	n.mu.Unlock()
	var forwarder sync.WaitGroup
	forwarder.Go(func() { forwardLate(tun, out, others, delay) })
	undo = func() error {
		err := tun.Close() // removes the device and its routes
		forwarder.Wait()
		return errors.Join(err, unix.Close(out))
	}
	for _, c := range commands {
		if err := run(c); err != nil {
			return nil, errors.Join(err, undo())
		}
	}
	return undo, nil
}

// OpenTUN creates a TUN device, which exists until the file is closed.
func OpenTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", tunDevice, err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(fmt.Errorf("create %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// forwardLate sends the IPv4 packets for the given hosts to a raw socket, in order and after a delay. It returns when
// tun is closed.
func forwardLate(tun *os.File, out int, hosts [][4]byte, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	const headerBytes = 20
	destination := func(data []byte) [4]byte { return [4]byte(data[16:headerBytes]) }
	line := make(chan packet, maxDelayedPackets)
	go func() {
		defer close(line)
		buf := make([]byte, 1<<16)
		for {
			size, err := tun.Read(buf)
			if err != nil {
				return
			}
			if size >= headerBytes && buf[0]>>4 == 4 && slices.Contains(hosts, destination(buf)) {
				line <- packet{slices.Clone(buf[:size]), time.Now().Add(delay)}
			}
		}
	}()
	for p := range line {
		time.Sleep(time.Until(p.due))
		_ = unix.Sendto(out, p.data, 0, &unix.SockaddrInet4{Addr: destination(p.data)}) // networks may lose packets
	}
}
