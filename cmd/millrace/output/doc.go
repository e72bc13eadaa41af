// Package output answers: how is a result printed as a table, JSON, YAML or CSV?
package output
