// Package loopback gives tests addresses to listen on.
package loopback

import (
	"fmt"
	"hash/fnv"
	"net"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// Any returns a listen address with port 0. On Linux its loopback IP is unique to this test, because brokers keep
// dialing a killed peer and must not reach another test's broker that has reused the port.
func Any(t testing.TB) string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1:0"
	}
	h := fnv.New32a()
	fmt.Fprint(h, os.Getpid(), t.Name())
	b := h.Sum(nil)
	return fmt.Sprintf("127.%d.%d.%d:0", b[1], b[2], 2+b[3]%250)
}

// handedOut counts the ports that Fixed has tried.
var handedOut atomic.Int64

// Fixed is like Any, but chooses the port, for a listener that opens later or opens again. The port lies below the
// ephemeral range, so the system does not give it to another socket meanwhile.
func Fixed(t testing.TB) string {
	t.Helper()
	const first, ports, perProcess = 20000, 12000, 499
	host := strings.TrimSuffix(Any(t), "0")
	for range ports {
		address := fmt.Sprint(host, first+(int64(os.Getpid())*perProcess+handedOut.Add(1))%ports)
		if Free(address) {
			return address
		}
	}
	t.Fatalf("no free port at %s", host)
	return ""
}

// Free reports whether the address can be bound for TCP and UDP.
func Free(address string) bool {
	// A process that started now would inherit the sockets, and keep the port bound until it executes its program.
	// Some other systems take this lock to create a socket, and it is not reentrant.
	if runtime.GOOS == "linux" {
		// The first use of a process makes package os test the kernel with a child, which ignores the lock.
		if self, err := os.FindProcess(os.Getpid()); err == nil {
			_ = self.Release()
		}
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	tcp, err := net.Listen("tcp", address)
	if err != nil || tcp.Close() != nil {
		return false
	}
	udp, err := net.ListenPacket("udp", address)
	return err == nil && udp.Close() == nil
}

// Broker returns settings that keep a broker off all default ports. It has a Kafka listener, which serves AMQP too,
// and no listeners for HTTP and RocketMQ.
func Broker(t testing.TB) map[string]string {
	t.Helper()
	return map[string]string{
		"listeners": "PLAINTEXT://" + Fixed(t), "balsa.cluster.listen": Any(t), "balsa.gossip.listen": Fixed(t),
		"balsa.amqp.listen": "", "balsa.rocketmq.listen": "", "balsa.http.listen": "",
	}
}
