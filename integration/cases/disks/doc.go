// Package disks tests real nodes on disks that are full, lost or slow, and with damaged files.
package disks
