// Package sasl answers: which user does a client claim to be?
//
// Parse reads the user and password of PLAIN and AMQPLAIN. CertifiedUsers reads the user from a
// client's certificate, for EXTERNAL. Package logins decides whether the claim is true.
package sasl
