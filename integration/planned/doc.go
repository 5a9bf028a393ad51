// Package planned checks that planned work on a cluster disturbs no AMQP 1.0 or ZeroMQ client. These clients neither
// reattach nor resend by themselves, so a link or a connection that a broker closes can stop them or lose messages.
//
// The clients are the programs in testdata, which use real libraries with their default options. Each takes its role,
// its name and an address as arguments, and runs until its input ends. A ZeroMQ client has one link, which is named
// "socket". A sender numbers the messages of each link from 0, and their bodies are IDs of the form NAME/LINK/NUMBER.
// The input lines "slow" and "fast" set the pace of a PULL worker. A client prints one line for each event:
//
//	sent LINK COUNT           the link has sent this many messages
//	outcome LINK NUMBER WORD  the outcome of a message, or "abandoned" if its connection has ended without one
//	got LINK ID               a message has arrived
//	detached LINK REASON      the broker has ended or refused a link
//	disconnected - REASON     an established connection has ended
package planned
