# A plugin of pt-online-schema-change that delays the swap while the file PAUSE_FILE exists.
package pt_online_schema_change_plugin;

sub new { return bless {}, shift }

sub before_swap_tables { select(undef, undef, undef, 0.05) while -e $ENV{PAUSE_FILE} }

1;
