package gateway

import (
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/quota"
	"github.com/balsa-broker/balsa/service/usage"
)

// This file has the quotas of a front end with the trait sendsThrottleTimes. It charges each request once, when it
// responds, and gets the pause to impose on the client. Each request has its own client ID. No method waits.

func (s *Session) quotaClientFor(clientID string) quota.Client {
	return quota.Client{Principal: s.client.Identity.Principal, ID: clientID}
}

// Metered reports whether any quota is set. If not, the front end need not measure its requests.
func (s *Session) Metered() bool {
	return !s.g.o.Quotas.None() || s.team.Rate(usage.Produced) != meta.NoLimit ||
		s.team.Rate(usage.Consumed) != meta.NoLimit || s.team.MayPause() || s.team.LimitsStorage()
}

// fullTeamPause follows a write that a storage limit has refused. Producers resend whole batches until there is room,
// which would otherwise take the broker's time from other teams.
const fullTeamPause = 2 * time.Second

// ChargeProducedFor counts a request that writes, whether or not it was refused.
func (s *Session) ChargeProducedFor(clientID string, bytes int) time.Duration {
	pause := s.g.o.Quotas.Record(meta.QuotaProducerRate, s.quotaClientFor(clientID), float64(bytes))
	if full := &s.produced.foundFull; full.Load() && full.Swap(false) {
		pause = max(pause, fullTeamPause)
	}
	return max(pause, s.team.Charge(usage.Produced, bytes), s.produced.pace.Charge(s.team, bytes+usage.RequestLoad))
}

// FetchBytesFor limits the size of a response to what is left of the consumer quota.
func (s *Session) FetchBytesFor(clientID string, asked int) int {
	if rate := s.team.Rate(usage.Consumed); rate != meta.NoLimit {
		asked = int(min(int64(asked), rate)) // what one second allows
	}
	return s.g.o.Quotas.FetchBytes(s.quotaClientFor(clientID), asked)
}

// ChargeFetchFor counts records that the client can fetch again. If send is false, they were not counted, and must be
// left out of the response.
func (s *Session) ChargeFetchFor(clientID string, bytes int) (send bool, pause time.Duration) {
	send, pause = s.g.o.Quotas.RecordFetch(s.quotaClientFor(clientID), bytes)
	if send && bytes > 0 {
		pause = max(pause, s.team.Charge(usage.Consumed, bytes))
	}
	return send, pause
}

// ChargeAcquiredFor counts records that are sent in any case, because they are already locked for the client.
func (s *Session) ChargeAcquiredFor(clientID string, bytes int) time.Duration {
	pause := s.g.o.Quotas.Record(meta.QuotaConsumerRate, s.quotaClientFor(clientID), float64(bytes))
	return max(pause, s.team.Charge(usage.Consumed, bytes))
}

// ChargeWorkFor counts the time spent on a request. As in Kafka, the pause is at most one sample of the quota.
func (s *Session) ChargeWorkFor(clientID string, work time.Duration) time.Duration {
	pause := s.g.o.Quotas.Record(meta.QuotaRequestPercent, s.quotaClientFor(clientID), work.Seconds()*100)
	_, sample := s.g.o.Config().QuotaWindows()
	return min(pause, sample)
}

// ChangesFor returns the quota of a request that creates or deletes partitions. See quota.Quotas.Mutations.
func (s *Session) ChangesFor(clientID string, strict bool) *quota.Mutations {
	return s.g.o.Quotas.Mutations(s.quotaClientFor(clientID), strict)
}
