//go:build !linux

package emulate

import "time"

// Distance exists only on Linux.
type Distance struct{}

func NewDistance() (*Distance, error)        { return nil, ErrUnavailable }
func (*Distance) Add(...string) error        { return ErrUnavailable }
func (*Distance) Set(time.Duration, float64) {}
func (*Distance) Close() error               { return nil }

// Disk exists only on Linux.
type Disk struct{}

func (*Disk) Start(func() error) error   { return ErrUnavailable }
func (*Disk) SetSyncDelay(time.Duration) {}
