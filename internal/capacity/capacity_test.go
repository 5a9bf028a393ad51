package capacity

import (
	"math"
	"slices"
	"testing"
)

func TestRoomEndsAboveTheMark(t *testing.T) {
	for _, c := range []struct {
		disk    Disk
		largest int64 // the largest copy that fits, or -1
	}{
		{Disk{SizeBytes: 400, FreeBytes: 34, MarkBytes: 20}, 9},
		{Disk{SizeBytes: 400, FreeBytes: 34, MarkBytes: 20}.After(9), 0},
		{Disk{SizeBytes: 400, FreeBytes: 24, MarkBytes: 20}, -1},
		{Disk{SizeBytes: 400, FreeBytes: 400, MarkBytes: math.MaxInt64}, -1},
		{Disk{Full: true}, -1},
	} {
		if c.disk.Fits(c.largest+1) || (c.largest >= 0 && !c.disk.Fits(c.largest)) {
			t.Errorf("%+v has room for %d bytes, want %d", c.disk, c.disk.RoomBytes(), c.largest)
		}
	}
	if unknown := (Disk{}).After(1 << 50); !unknown.Fits(1 << 50) {
		t.Errorf("an unknown disk has room for %d bytes, want no limit", unknown.RoomBytes())
	}
}

func TestSharesFollowClearDifferencesOfSize(t *testing.T) {
	for _, c := range [][2][]int64{ // the sizes, and their parts of 600
		{{1000, 990, 850}, {200, 200, 200}},
		{{1000, 500, 490}, {300, 150, 150}},
		{{1000, 100, 0}, {200, 200, 200}},
		{{1 << 50, 1 << 50, 1}, {298, 298, 2}},
	} {
		disks, brokers := Disks{}, []int32{0, 1, 2}
		for _, id := range brokers {
			disks[id] = Disk{SizeBytes: c[0][id]}
		}
		var parts []int64
		for _, id := range brokers {
			parts = append(parts, NewShares(disks, brokers).Of(id).Part(600))
		}
		if !slices.Equal(parts, c[1]) {
			t.Errorf("disks of the sizes %v get the parts %v, want %v", c[0], parts, c[1])
		}
	}
}
