package rocketmq

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Broker 1 answers at once, 2 is slow, 3 fails, and 4 never responds.
func TestGatherTellsALateBrokerFromALostOne(t *testing.T) {
	for name, c := range map[string]struct {
		lostAfter, took time.Duration // when broker 4 stops being live, and when gather returns
		late            []int32
	}{
		"late": {time.Hour, callEveryTime, []int32{4}},
		"lost": {time.Second / 2, time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), callEveryTime)
				defer cancel()
				began := time.Now()
				live := func() []int32 {
					if time.Since(began) >= c.lostAfter {
						return []int32{1, 2, 3}
					}
					return []int32{1, 2, 3, 4}
				}
				answers, late := gather(ctx, live, func(node int32) (int32, error) {
					switch node {
					case 2:
						time.Sleep(time.Second)
					case 3:
						return 0, errors.New("no handler")
					case 4:
						<-ctx.Done()
						return 0, ctx.Err()
					}
					return node, nil
				})
				if !maps.Equal(answers, map[int32]int32{1: 1, 2: 2}) || !slices.Equal(late, c.late) || time.Since(began) != c.took {
					t.Errorf("answers %v and late brokers %v after %s", answers, late, time.Since(began))
				}
			})
		})
	}
}
