// Package monitoring writes the alert rules for Prometheus and the dashboards for Grafana.
//
// The rules are in rules.yaml.tmpl and the panels in dashboards.go. A test checks the metrics
// and labels of every expression against those that a node serves. Expressions group by the
// label cluster, which operators with several clusters add to their targets.
package monitoring
