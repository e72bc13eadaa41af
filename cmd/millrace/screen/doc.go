// Package screen shows text from clients safely.
//
// Clients choose names and message bodies. Control characters in them could clear a terminal,
// change its title or overwrite earlier output. Quote makes one name safe, Writer escapes a whole
// output stream, and LogLines keeps a name from forging log entries.
package screen
