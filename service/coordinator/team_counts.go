package coordinator

import "github.com/balsa-broker/balsa/cluster/meta"

// TeamCounts counts the qualified IDs in a state by their virtual host, so that one team cannot fill a partition. The
// zero value is empty.
type TeamCounts struct{ byVHost map[string]int }

// Add counts an ID. The argument by is 1 for an addition and -1 for a removal.
func (c *TeamCounts) Add(id string, by int) {
	vhost := meta.QualifierOf(id)
	if vhost == meta.DefaultVHost {
		return
	}
	if c.byVHost == nil {
		c.byVHost = map[string]int{}
	}
	c.byVHost[vhost] += by
	if c.byVHost[vhost] == 0 {
		delete(c.byVHost, vhost)
	}
}

// Beside returns the number of IDs that belong to the same team as id. That is 0 in the default virtual host.
func (c *TeamCounts) Beside(id string) int { return c.byVHost[meta.QualifierOf(id)] }
