package plan

import "github.com/millrace/millrace/internal/disks"

// DiskRule is the type of config.Config.Disk. Programs know it under this name, and can't import
// package disks.
type DiskRule = disks.AlarmRule
