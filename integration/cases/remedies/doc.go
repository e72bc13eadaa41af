// Package remedies causes the problems that `millrace status` names, and follows their remedies.
// A remedy whose cause needs the helpers of another folder has its test there.
package remedies
