//go:build integration

package rules

// cutOff returns when the cell's broker has lost its metadata lease.
func (c *cell) cutOff() {
	c.prepared()
	c.must(c.outage.begin())
}

// withheld runs an operation that the broker must either refuse or leave waiting.
func (c *cell) withheld(what string, operation func() error) {
	c.Helper()
	if within(c.patience(), operation) == nil {
		c.Errorf("%s: success, want a refusal or no answer", what)
	}
}

func writeNeedsLease(newUser func(*cell) login) check {
	return func(c *cell) {
		user := newUser(c)
		d := topic(c)
		send := c.activeSender(user, d)

		c.cutOff()
		c.withheld("sending on an old connection", send.of(forbidden))
		c.withheld("sending on a new connection", c.sender(user, d).of(forbidden))
		c.expectStored(d, allowed.body)
	}
}

func readNeedsLease(create kind, newUser func(*cell) login) check {
	return func(c *cell) {
		user := newUser(c)
		d := create(c)
		receive := c.activeReader(user, d)

		c.cutOff()
		c.store(d, 0, forbidden.body)
		c.withheld("receiving on an old connection", receive.discard)
		c.withheld("receiving on a new connection", c.firstRead(user, d))
	}
}

// A request that names its partition depends on no binding, and a super user depends on no ACL.
func superUserWritesWithoutLease(c *cell) {
	d := topic(c)
	c.activeSender(root, d)

	// A broker may close its connections when it becomes isolated, so the client connects again.
	c.cutOff()
	c.succeeds("sending without a lease", c.sender(root, d).of(message{body: "exempt"}))
	c.expectStored(d, allowed.body, "exempt")
}

func superUserReadsWithoutLease(c *cell) {
	d := topic(c)
	c.activeReader(root, d)

	c.cutOff()
	c.store(d, 0, "exempt")
	c.expectDelivery(c.reader(root, source{destination: d, resumes: true, offset: 1}), "exempt")
}
