// Package screen answers: how is text from clients shown safely?
package screen
