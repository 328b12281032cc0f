<?php
// Usage: roundcube.php ROOT DSN install|ROUND
[, $root, $dsn, $action] = $argv;
define('INSTALL_PATH', "$root/usr/share/roundcube/");
define('RCUBE_INSTALL_PATH', INSTALL_PATH);
define('RCUBE_CONFIG_DIR', "$root/etc/roundcube/");
set_include_path(INSTALL_PATH . "program/lib:$root/usr/share/php");
require 'Roundcube/bootstrap.php';

$app = rcube::get_instance(0);
$app->config->set('db_dsnw', $dsn);
$app->config->set('log_driver', 'stdout');
$app->config->set('spellcheck_dictionary', true);
$db = $app->get_dbh();

function expect($holds, $what) {
    global $db;
    if (!$holds || $db->is_error()) {
        fwrite(STDERR, "$what has failed: " . $db->is_error() . "\n");
        exit(1);
    }
    return $holds;
}

if ($action == 'install') {
    expect($db->exec_script(file_get_contents(INSTALL_PATH . "SQL/{$db->db_provider}.initial.sql")), 'the installation');
    exit;
}

$round = (int) $action;
$user = expect(rcube_user::create("user$round@example.com", 'localhost'), 'a new user');
expect($user->ID == $round + 1, "the user's number");
expect($user->insert_identity(['name' => 'Größe 😀', 'email' => 'other@example.com']), 'a new identity');

$app->set_user($first = expect(rcube_user::query('user0@example.com', 'localhost'), 'the login'));
$book = new rcube_contacts($db, $first->ID);
$contact = expect($book->insert(['name' => "Zoë $round", 'email' => "zoe$round@example.com"]), 'a new contact');
$group = expect($book->create_group("Group $round"), 'a new group');
expect($book->add_to_group($group['id'], [$contact]), 'a new member');
expect($book->count()->count == $round + 1, 'the count of contacts');

// The table of dictionaries has a primary key only in MySQL.
$words = new rcube_spellchecker('en');
expect($round == 0 || $words->is_exception('word' . chr(96 + $round)), 'the dictionary');
$words->add_word('word' . chr(97 + $round));
expect(true, 'a new word');
