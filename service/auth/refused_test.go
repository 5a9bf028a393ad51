package auth

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// refusing returns a function that rejects a client from a numbered host, and the resulting log.
func refusing(t *testing.T) (refuse func(host int, reason string), log *lines) {
	log = &lines{}
	g := guard(t, nil)
	g.log = slog.New(slog.NewTextHandler(log, nil))
	return func(host int, reason string) {
		g.Refused(&net.TCPAddr{IP: net.IPv4(10, 0, byte(host>>8), byte(host)), Port: 40000}, "SASL_SSL", errors.New(reason))
	}, log
}

// Many clients share one address behind a NAT, and one client may try several configurations. Each distinct mistake is
// logged once a minute.
func TestEveryMistakeOfAnAddressIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mistakes = 15
		refuse, log := refusing(t)
		for range 2 {
			for i := range 3 * mistakes {
				refuse(1, fmt.Sprint("mistake ", i%mistakes))
			}
			refuse(2, "mistake 0")
			if n := strings.Count(log.String(), "closing a connection"); n != mistakes+1 {
				t.Fatalf("the log has %d lines, want %d:\n%s", n, mistakes+1, log)
			}
			log.Reset()
			time.Sleep(logLimitInterval + time.Second)
		}
	})
}

// A flood of rejected connections does not fill the log, and the log reports that it omits lines.
func TestRefusedConnectionsDoNotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refuse, log := refusing(t)
		for i := range 2 * maxReasonsPerHost {
			refuse(0, fmt.Sprint(i))
		}
		if s := log.String(); strings.Count(s, "closing a connection") != maxReasonsPerHost || strings.Count(s, "are not logged") != 1 {
			t.Errorf("the log about one address:\n%s", s)
		}
		for host := range 2 * maxLogLines {
			for i := range 2 * maxReasonsPerHost {
				refuse(host, fmt.Sprint(i))
			}
		}
		if n := strings.Count(log.String(), "\n"); n != maxLogLines {
			t.Errorf("the log has %d lines", n)
		}
	})
}
