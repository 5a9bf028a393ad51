package inspect

// For the tests that need a cluster, which are in package inspect_test.
const (
	MaxEvents    = maxEvents
	NamesTime    = namesTime
	ScanMessages = scanMessages
)

var (
	FormerKey = formerKey
	Claim     = (*Inspector).claim
)

func (s *Inspector) ClearClaims() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.claims)
}
