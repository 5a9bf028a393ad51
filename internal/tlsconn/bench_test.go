//go:build unix

package tlsconn

import (
	"crypto/tls"
	"net"
	"syscall"
	"testing"
)

// BenchmarkWrite compares TCP, crypto/tls and this package. cpu-ns/op is the CPU time of both sides.
func BenchmarkWrite(b *testing.B) {
	sc, cc := configs(b)
	for _, kind := range []string{"plain", "crypto/tls", "tlsconn"} {
		for _, size := range []int{100, 64 << 10, 1 << 20} {
			b.Run(kind+"/"+map[int]string{100: "100B", 64 << 10: "64KiB", 1 << 20: "1MiB"}[size], func(b *testing.B) {
				s, c := sockets(b)
				var w, r net.Conn = s, c
				switch kind {
				case "crypto/tls":
					w, r = tls.Server(s, sc), tls.Client(c, cc)
				case "tlsconn":
					w, r = Server(s, sc), tls.Client(c, cc)
				}
				done := make(chan error, 1)
				go func() {
					buf := make([]byte, 256<<10)
					for {
						if _, err := r.Read(buf); err != nil {
							done <- err
							return
						}
					}
				}()
				data := make([]byte, size)
				b.SetBytes(int64(size))
				before := cpu()
				for b.Loop() {
					if _, err := w.Write(data); err != nil {
						b.Fatal(err)
					}
				}
				_ = w.Close()
				<-done
				b.ReportMetric(float64(cpu()-before)/float64(b.N), "cpu-ns/op")
			})
		}
	}
}

func cpu() int64 {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return r.Utime.Nano() + r.Stime.Nano()
}
