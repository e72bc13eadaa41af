package monitoring

import (
	_ "embed"
	"io"
	"text/template"
	"time"
)

//go:embed rules.yaml.tmpl
var rulesText string

// RuleOptions are the parts of the rules that differ between installations.
type RuleOptions struct {
	Job        string // a regular expression for the Prometheus jobs that scrape the nodes
	MaxLag     time.Duration
	MaxConfirm time.Duration // for 99 % of the messages
}

// ConfirmBucketMax is the last bound of millrace_confirm_seconds. No quantile exceeds it.
const ConfirmBucketMax = 10 * time.Second

// DefaultRuleOptions are those that docs/reference/alerts.md describes.
var DefaultRuleOptions = RuleOptions{Job: "millrace.*", MaxLag: 5 * time.Minute, MaxConfirm: 500 * time.Millisecond}

// WriteRules writes a rule file for Prometheus.
func WriteRules(w io.Writer, o RuleOptions) error {
	// Prometheus itself expands {{ }} in annotations.
	return template.Must(template.New("rules").Delims("<<", ">>").Parse(rulesText)).Execute(w, o)
}
