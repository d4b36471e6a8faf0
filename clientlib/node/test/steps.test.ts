// Durable steps against a real broker, and in the test kit.
import "./steps/broker.js";
import "./steps/kit.js";
import "./steps/agreement.js";
import "./steps/cases.js";
import "./steps/changed_code.js";
import "./steps/cut_off.js";
import "./steps/worker.js";
