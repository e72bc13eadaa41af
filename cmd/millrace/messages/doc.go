// Package messages answers: how do publish, consume and bench move messages?
package messages
