// Package browse reads pages of topics for people, and shows their records decoded.
//
// A page has limits of records, bytes and time, whatever the topic holds. It reads committed records only, changes no
// offsets and is no member of a group.
package browse
