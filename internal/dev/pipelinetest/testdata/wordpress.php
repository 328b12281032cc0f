<?php
// Installs WordPress, or edits its content: wordpress.php ROOT install|edit
[, $root, $step] = $argv;
foreach (['DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) {
    define($name, getenv($name));
}
define('DB_HOST', getenv('DB_HOST') . ':' . getenv('DB_PORT'));
define('DB_CHARSET', 'utf8mb4');
define('ABSPATH', "$root/");
define('WP_SITEURL', 'http://localhost');
define('DISABLE_WP_CRON', true);
define('WP_INSTALLING', $step === 'install');
$table_prefix = 'wp_';

// The test sends no HTTP request and no mail.
require ABSPATH . 'wp-includes/plugin.php';
add_filter('pre_http_request', fn () => new WP_Error('offline'));
add_filter('pre_wp_mail', fn () => true);
add_filter('wp_die_handler', fn () => fn ($message) => throw new Exception(print_r($message, true)));
require ABSPATH . 'wp-settings.php';

if ($step === 'install') {
    require ABSPATH . 'wp-admin/includes/upgrade.php';
    wp_install('Shop', 'admin', 'admin@example.com', false, '', 'secret');
    exit;
}

class Cart
{
    private $items = [1, 2]; // PHP serializes the name of a private property with NUL bytes.
}
for ($i = 0; $i < 12; $i++) {
    // A draft has a zero date.
    $id = wp_insert_post(['post_title' => "订单 😀 $i", 'post_content' => "It's\n$i", 'tags_input' => ["tag$i"]]);
    $id or throw new Exception('cannot insert a post');
    add_post_meta($id, 'cart', new Cart());
    wp_insert_comment(['comment_post_ID' => $id, 'comment_content' => "Größe $i"]);
    if ($i % 2) {
        wp_update_post(['ID' => $id, 'post_status' => 'publish', 'post_content' => 'edited']);
    }
    if ($i % 5 === 0) {
        wp_delete_post($id, true);
    }
}
