// Package logins tests TLS and authentication with common clients. Each client authenticates with every mechanism that
// it supports while brokers are killed and restarted, and must report a useful error when it is misconfigured.
package logins
