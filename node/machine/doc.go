// Package machine reads how much the system lets this process have.
//
// Memory returns how much memory the process may use before the system kills it. Files
// returns how many files and sockets it may open. Package node divides both among its parts.
package machine
