// Package undelete has the commands for deleted streams. Its commands belong to the groups "stream" and "super".
package undelete
