//go:build benchmarks

package main

import (
	"fmt"
	"io"
	"net"
	"time"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
)

// probeCount is the number of round trips or syncs behind each measured delay.
const probeCount = 300

// probeEmulation measures the conditions that the launcher gives to brokers, as evidence for the page.
func probeEmulation(p emulate.Profile, launch harness.Launcher, dir string) (*report.Emulation, error) {
	return probeDelays(p, launch, func() (float64, error) { return syncedWrite(dir, 4<<10, probeCount) })
}

// probeDelays is probeEmulation with any function that returns the seconds of a sync.
func probeDelays(p emulate.Profile, launch harness.Launcher, sync func() (float64, error)) (*report.Emulation, error) {
	ports, err := harness.FreePorts(2)
	if err != nil {
		return nil, err
	}
	clientAddr, clusterAddr := fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1])

	// Take the place of each broker, and sync on its disk.
	e := new(report.Emulation)
	for i, delay := range p.SyncDelays {
		var seconds float64
		err := launch(i+1, []string{clusterAddr}, func() (err error) {
			seconds, err = sync()
			return err
		})
		if err != nil {
			return nil, err
		}
		e.Syncs = append(e.Syncs, report.Delay{AddedMillis: delay.Seconds() * 1e3, MeasuredMillis: seconds * 1e3})
	}

	// Connect as another broker would, and as a client would.
	e.BrokerRoundTrip.AddedMillis = p.RoundTrip.Seconds() * 1e3
	if e.BrokerRoundTrip.MeasuredMillis, err = roundTripMillis(clusterAddr); err != nil {
		return nil, err
	}
	e.ClientRoundTrip.MeasuredMillis, err = roundTripMillis(clientAddr)
	return e, err
}

// roundTripMillis listens on an address, and returns the mean time in which one byte gets there and back.
func roundTripMillis(addr string) (float64, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = io.Copy(conn, conn)
			_ = conn.Close()
		}
	}()

	conn, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	start, one := time.Now(), make([]byte, 1)
	for range probeCount {
		if _, err := conn.Write(one); err != nil {
			return 0, err
		}
		if _, err := conn.Read(one); err != nil {
			return 0, err
		}
	}
	return time.Since(start).Seconds() * 1e3 / probeCount, nil
}
