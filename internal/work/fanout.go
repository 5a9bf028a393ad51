package work

// Outcome is one broker's result or error.
type Outcome[Result any] struct {
	Node   int32
	Result Result
	Err    error

	position int // in the list of brokers
}

// CallAll runs call for the given brokers concurrently, and returns their outcomes in the order of nodes. Unlike
// calls.Method.CallAll, it works with any protocol, and with a different request for each broker.
func CallAll[Result any](nodes []int32, call func(node int32) (Result, error)) []Outcome[Result] {
	outcomes := make([]Outcome[Result], len(nodes))
	arrivals := StartAll(nodes, call)
	for range nodes {
		o := <-arrivals
		outcomes[o.position] = o
	}
	return outcomes
}

// StartAll is like CallAll, but does not wait. The channel delivers each outcome as it arrives, and is never closed.
// The caller may stop receiving at any time.
func StartAll[Result any](nodes []int32, call func(node int32) (Result, error)) <-chan Outcome[Result] {
	arrivals := make(chan Outcome[Result], len(nodes))
	for i, node := range nodes {
		go func() {
			result, err := call(node)
			arrivals <- Outcome[Result]{Node: node, Result: result, Err: err, position: i}
		}()
	}
	return arrivals
}
