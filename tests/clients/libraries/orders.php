<?php
// php-amqplib: sends the orders that it is told, with confirms; or takes those that are there.

require 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Message\AMQPMessage;

const QUEUE = 'orders';

[, $role, $port] = $argv;
$orders = array_slice($argv, 3);
// It logs in by AMQPLAIN unless told otherwise.
$connection = new AMQPStreamConnection('127.0.0.1', $port, 'guest', 'guest');
$channel = $connection->channel();
[, $waiting] = $channel->queue_declare(QUEUE, durable: true, auto_delete: false);

if ($role === 'send') {
    $channel->set_ack_handler(fn ($message) => print("confirmed {$message->getBody()}\n"));
    $channel->confirm_select();
    foreach ($orders as $order) {
        $message = new AMQPMessage($order, ['delivery_mode' => AMQPMessage::DELIVERY_MODE_PERSISTENT]);
        $channel->basic_publish($message, routing_key: QUEUE);
    }
    $channel->wait_for_pending_acks(30);
} else {
    $got = $channel->basic_get(QUEUE);
    $got->ack();
    print("got {$got->getBody()}\n");
    $channel->basic_consume(QUEUE, callback: function ($message) use (&$waiting) {
        $message->ack();
        print("consumed {$message->getBody()}\n");
        $waiting--;
    });
    while ($waiting > 1) {
        $channel->wait(timeout: 30);
    }
}
$connection->close();
