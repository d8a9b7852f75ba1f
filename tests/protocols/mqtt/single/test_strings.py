"""Nothing that the broker sends may make a client disconnect. The tests' client checks each string that it receives."""

import pika
import pytest

from protocols.mqtt.steps import is_closed_by

each_character = pytest.mark.parametrize("character", ["\n", "\x7f", "\x85", "\ufdd0", "\U0001ffff"])


@each_character
def test_a_message_with_a_disallowed_character_is_refused(connect, name, character):
    for fields in ({"topic": name + character}, {"content_type": character}, {"response_topic": character}, {"user_properties": [("a", character)]}):
        client, message = connect(), {"topic": name, **fields}
        assert is_closed_by(client, client.encode.publish(**message)) and client.ending() == 0x81
        assert connect.refused(name, will=message).reason == 0x81


@each_character
def test_the_disallowed_characters_of_another_protocol_reach_no_subscriber(connect, broker, name, character):
    client = connect.subscriber(f"{name}/+")
    properties = pika.BasicProperties(content_type=character, headers={"note": f"a{character}b", character: "c", "kept": "ü"})
    with broker.connect() as connection:
        connection.channel().basic_publish("amq.topic", f"{name}.bath{character}", b"21", properties)
    message = client.receive()
    assert (message.topic, message.properties) == (f"{name}/bath_", {"user_properties": [("kept", "ü")]})


def test_a_wrong_payload_format_and_an_empty_response_topic_are_not_passed_on(connect, name):
    client = connect.subscriber(name)
    client.publish(name, b"\xff", payload_format=1, response_topic="")
    assert client.receive().properties == {"payload_format": 0}
