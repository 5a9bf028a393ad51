//go:build benchmarks

package main

import (
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// pipeline passes records through three transactional consume-transform-produce stages while brokers are killed.
func pipeline(r *Run) error {
	c, err := r.cluster(3, "cluster", harness.PipelineSettings...)
	if err != nil {
		return err
	}
	defer c.Close()
	records := r.rounds(500_000, 50_000)
	if r.records > 0 {
		records = r.records
	}
	got, err := c.RunPipeline(r.timeout(40*time.Minute), harness.PipelineOptions{
		Records: records, Rate: 4000, KillEvery: 4 * time.Second,
		Logf: progress,
	})
	r.info("Records processed", "", float64(records), nil)
	r.info("Duration", "s", got.Took.Seconds(), nil)
	r.info("Brokers killed", "", float64(got.Kills), nil)
	r.info("Transactions committed", "", float64(got.Committed), nil)
	r.info("Transactions aborted", "", float64(got.Aborted), nil)
	r.info("Application restarts", "", float64(got.Restarted), nil)
	r.info("Checks of the committed offsets", "", float64(got.Polls), nil)
	if err == nil {
		r.atMost("Records missing or duplicated at any stage", "", 0, 0, nil)
	}
	return err
}
