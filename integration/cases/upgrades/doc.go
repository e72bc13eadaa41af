// Package upgrades tests rolling upgrades, and the data and backups that earlier releases wrote.
package upgrades
