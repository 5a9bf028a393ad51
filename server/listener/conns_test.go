package listener

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestCloseKillsOnlyTheConnectionsThatDoNotStop(t *testing.T) {
	for _, stuck := range [][]string{nil, {"b"}} {
		synctest.Test(t, func(t *testing.T) {
			var conns Conns[string]
			conns.Add("a")
			conns.Add("b")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			var killed []string
			stop := func(c string) {
				if !slices.Contains(stuck, c) {
					time.AfterFunc(time.Second, func() { conns.Remove(c) })
				}
			}
			err := conns.Close(ctx, stop, func(c string) {
				killed = append(killed, c)
				time.AfterFunc(time.Second, func() { conns.Remove(c) })
			})

			if !slices.Equal(killed, stuck) || errors.Is(err, context.DeadlineExceeded) != (stuck != nil) {
				t.Errorf("Close has killed %v and returned %v, want %v and an error only for those", killed, err, stuck)
			}
			if conns.Add("c") || conns.Len() != 0 {
				t.Errorf("the closed set has the connections %v, want none", conns.List())
			}
		})
	}
}
