// Package output prints a result as a table, JSON, YAML or CSV.
//
// Use Listing for rows and PrintOne for a single value. Text from clients stays text: tables quote
// control characters, and CSV escapes formulas.
package output
