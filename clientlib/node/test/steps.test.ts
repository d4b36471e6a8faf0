// Durable steps against a real broker, and in the test kit.
import "./steps/broker.js";
import "./steps/kit.js";
