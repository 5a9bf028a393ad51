package peers

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/health"
	"github.com/balsa-broker/balsa/internal/capacity"
)

// Every broker places new replicas, so each ping ends with the sizes of the sender's disk.
//
//	size 8 | free 8 | mark 8, in bytes, big endian
const (
	pingSizesAt  = 2 + health.ReportSize
	pingSizesEnd = pingSizesAt + 3*8
)

// appendSizes completes a ping.
func appendSizes(ping []byte, disk capacity.Disk) []byte {
	for _, bytes := range [...]int64{disk.SizeBytes, disk.FreeBytes, disk.MarkBytes} {
		ping = binary.BigEndian.AppendUint64(ping, uint64(bytes))
	}
	return ping
}

// recordSizes records the sizes in another broker's ping, or forgets them if the ping has none.
func (d *otherDisks) recordSizes(node int32, ping []byte) {
	if len(ping) < pingSizesEnd {
		d.sizes.Delete(node)
		return
	}
	field := func(i int) int64 { return int64(binary.BigEndian.Uint64(ping[pingSizesAt+8*i:])) }
	d.sizes.Store(node, capacity.Disk{SizeBytes: field(0), FreeBytes: field(1), MarkBytes: field(2)})
}

// Disk returns a broker's disk as of its last ping.
func (pv *View) Disk(node int32) (disk capacity.Disk) {
	if node == pv.self {
		return pv.disk.LastChecked()
	}
	if sizes, ok := pv.others.sizes.Load(node); ok {
		disk = sizes.(capacity.Disk)
	}
	disk.Full = pv.DiskFull(node)
	return disk
}

// Disks returns the disks of the registered brokers. The caller may change the result.
func (pv *View) Disks() capacity.Disks {
	disks := capacity.Disks{}
	for id := range pv.metadata.Image().Brokers {
		disks[id] = pv.Disk(id)
	}
	return disks
}
