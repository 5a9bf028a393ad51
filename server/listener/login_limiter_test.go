package listener

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// fill lets connections from a host in, and returns them with what became of them.
func fill(t *testing.T, g *loginLimiter, host string, n, limit int) (list []*pendingLogin) {
	t.Helper()
	for range n {
		nc, _ := net.Pipe()
		v, err := g.enter(nc, host, limit)
		if err != nil {
			t.Fatalf("%s: %v", host, err)
		}
		list = append(list, v)
	}
	return list
}

func left(list []*pendingLogin) (n int) {
	for _, v := range list {
		if v.out == nil {
			n++
		}
	}
	return n
}

func TestGuestsEndInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g loginLimiter
		list := fill(t, &g, "a", 2, 10)
		if err := list[1].leave(); err != nil {
			t.Error(err)
		}
		time.Sleep(LoginTime + time.Second)
		if err := list[0].leave(); !errors.Is(err, ErrSlowLogin) || g.count != 0 || len(g.pending) != 0 {
			t.Errorf("%v, and %d are left", err, g.count)
		}
		if err := list[1].leave(); err != nil {
			t.Errorf("a client that has logged in: %v", err)
		}
	})
}

// A client finds a place although others hold all: at once if its address has fewer, and after a moment if they are of the same address.
func TestNewcomersFindAPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g loginLimiter
		crowd := fill(t, &g, "crowd", 60, 100)
		others := fill(t, &g, "others", 40, 100)
		fill(t, &g, "alice", 1, 100)
		if left(crowd) != 59 || crowd[59].out == nil || left(others) != 40 {
			t.Errorf("%d and %d are left", left(crowd), left(others))
		}
		for i := range 99 { // until all have as many
			nc, _ := net.Pipe()
			_, _ = g.enter(nc, fmt.Sprint("host", i), 100)
		}
		nc, _ := net.Pipe()
		if _, err := g.enter(nc, "late", 100); !errors.Is(err, ErrTooManyLogins) || g.count != 100 {
			t.Errorf("a client displaces one that came just now: %v, %d", err, g.count)
		}

		var single loginLimiter
		same := fill(t, &single, "same", maxLoginsPerHost, 1000)
		if _, err := single.enter(nc, "same", 1000); !errors.Is(err, ErrTooManyLogins) {
			t.Errorf("one too many of an address: %v", err)
		}
		time.Sleep(loginGracePeriod)
		fill(t, &single, "same", 1, 1000)
		if same[0].out == nil || left(same) != maxLoginsPerHost-1 {
			t.Errorf("%d are left", left(same))
		}
	})
}
