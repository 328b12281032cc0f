// Package change gives functions, mappings and joins one typed view of a row's change, whatever the message's format.
//
// A Codec decodes a message to changes, and encodes the results in the same format. The output's schema follows from
// the result's values: a column keeps its type as long as its values fit. The output has old values only if they have
// passed the step too, and never the source's statement. Both could show what a function has masked.
package change
