package emulate

import (
	"math"
	"math/rand/v2"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

type packet struct {
	data []byte
	due  time.Time
}

// relayPackets writes each packet back to the TUN device when it is due, unless the packet is lost. It returns if the
// device fails.
func relayPackets(tun int, s settings) {
	_ = unix.SetNonblock(tun, true)
	random := rand.New(rand.NewPCG(1, 1))
	var line []packet // in the order of arrival
	var spare [][]byte

	for {
		// Deliver the packets that are due. An error loses the packet, as a network may.
		for len(line) > 0 && time.Until(line[0].due) <= 0 {
			_, _ = rawIO(unix.SYS_WRITE, tun, line[0].data)
			spare = append(spare, line[0].data[:packetBytes])
			line = line[1:]
		}

		// Take one more packet, or wait until there is something to do.
		if len(spare) == 0 {
			spare = append(spare, make([]byte, packetBytes))
		}
		buffer := spare[len(spare)-1]
		size, errno := rawIO(unix.SYS_READ, tun, buffer)
		if errno == unix.EAGAIN || errno == unix.EINTR {
			var due time.Time
			if len(line) > 0 {
				due = line[0].due
			}
			await(tun, due)
			continue
		}
		if errno != 0 {
			return
		}

		frames := size/ethernetBytes + 1
		lost := random.Float64() < math.Float64frombits(s.lossBits.Load())*float64(frames)
		if !lost && len(line) < maxPackets {
			spare = spare[:len(spare)-1]
			line = append(line, packet{buffer[:size], time.Now().Add(time.Duration(s.delayNanos.Load()))})
		}
	}
}

func rawIO(call uintptr, fd int, data []byte) (int, unix.Errno) {
	size, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)))
	return int(size), errno
}
