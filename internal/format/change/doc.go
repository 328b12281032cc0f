// Package change gives functions, mappings and joins one typed view of a row's change, whatever the message's format.
//
// A Codec decodes a message to changes, and encodes the results in the same format. The output's schema follows from
// the result's values: a column keeps its type as long as its values fit. The output never has the old values of an
// update or the source's statement, because they could show what a function has masked.
package change
